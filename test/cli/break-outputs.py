"""Usage: break-outputs.py FAULT DIRECTORY COMMAND...

Becomes the command, with a terminal, pipe or file as both outputs. A child process copies them to the original standard
output. At the first line of the original standard input, it causes the fault, and prints "broken".
"""
import os
import resource
import select
import sys
import termios

fault, directory, *command = sys.argv[1:]
max_file_bytes = 2**30
if fault.endswith("terminal"):
    reader, writer = os.openpty()
elif fault.endswith("pipe"):
    reader, writer = os.pipe()
else:
    writer = os.open(f"{directory}/output", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    reader = os.open(f"{directory}/output", os.O_RDONLY)
    resource.setrlimit(resource.RLIMIT_FSIZE, (max_file_bytes, max_file_bytes))

if os.fork() != 0:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(writer, 1)
    os.dup2(writer, 2)
    os.execv(command[0], command)

while not select.select([0], [], [], 0.02)[0]:
    if select.select([reader], [], [], 0)[0]:
        os.write(1, os.read(reader, 65536))
if fault.startswith("closed"):
    os.close(reader)
elif fault == "stopped terminal":
    termios.tcflow(writer, termios.TCOOFF)
elif fault == "full file":
    os.ftruncate(writer, max_file_bytes)
else:
    filler = os.open(f"/proc/self/fd/{writer}", os.O_WRONLY | os.O_NONBLOCK)
    try:
        while True:
            os.write(filler, b"x")
    except BlockingIOError:
        pass
os.write(1, b"broken\n")
# Node.js closes a child's standard input when the child exits.
sys.stdin.read()
