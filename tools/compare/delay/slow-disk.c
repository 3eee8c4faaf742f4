// slow-disk MICROS PROGRAM [ARGUMENT ...]: becomes the program, and delays each of its durable writes by MICROS: fsync,
// fdatasync, and a positioned write to a file opened with O_DSYNC. A child process holds these system calls through
// seccomp (Linux 5.6). A preloaded library would miss etcd, because Go does not call libc.
// MICROS may also be the absolute path of a file with that number, which is read for each call.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// A thread has one call held at most.
enum { MAX_HELD = 4096, SECOND = 1000000000 };

#define HOLD(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

static struct sock_filter filter[] = {
  BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
  HOLD(SYS_fsync), HOLD(SYS_fdatasync), HOLD(SYS_pwrite64), HOLD(SYS_pwritev),
  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
};

static long long now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (long long)time.tv_sec * SECOND + time.tv_nsec;
}

static int is_durable(const struct seccomp_notif *call) {
  if (call->data.nr == SYS_fsync || call->data.nr == SYS_fdatasync) return 1;
  char path[64];
  unsigned flags;
  snprintf(path, sizeof path, "/proc/%u/fdinfo/%d", call->pid, (int)call->data.args[0]);
  FILE *info = fopen(path, "r");
  if (!info) return 0;
  int found = fscanf(info, "pos: %*d flags: %o", &flags);
  fclose(info);
  return found == 1 && (flags & O_DSYNC);
}

static void release(int listener, __u64 id) {
  struct seccomp_notif_resp response = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static long long delay_of(const char *setting) {
  long long micros = atoll(setting);
  FILE *file = setting[0] == '/' ? fopen(setting, "r") : NULL;
  if (file && fscanf(file, "%lld", &micros) != 1) micros = 0;
  if (file) fclose(file);
  return micros * 1000;
}

static void hold_calls(int listener, const char *setting) {
  static struct { __u64 id; long long due; } held[MAX_HELD];
  prctl(PR_SET_TIMERSLACK, 1000);
  for (int first = 0, end = 0;;) {
    long long left = first == end ? SECOND : held[first].due - now();
    if (left <= 0) {
      release(listener, held[first].id);
      first = (first + 1) % MAX_HELD;
      continue;
    }
    struct seccomp_notif call = {0};
    struct timespec timeout = {left / SECOND, left % SECOND};
    if (ppoll(&(struct pollfd){listener, POLLIN}, 1, &timeout, NULL) < 1) continue;
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) continue;
    held[end].id = call.id;
    held[end].due = now() + delay_of(setting);
    if (is_durable(&call)) end = (end + 1) % MAX_HELD;
    else release(listener, call.id);
  }
}

int main(int count, char **args) {
  struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
  pid_t parent = getpid(), child = listener < 0 ? -1 : fork();
  if (child < 0) {
    perror("this system cannot hold system calls through seccomp");
    return 1;
  }
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() == parent) hold_calls(listener, args[1]);
    return 0;
  }
  // Writes through io_uring would pass the filter.
  setenv("UV_USE_IO_URING", "0", 1);
  execvp(args[2], args + 2);
  perror(args[2]);
  return 1;
}
