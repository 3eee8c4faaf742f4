/** The manual's commands and both units under systemd, in a virtual machine without a network. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { documented } from '../deploy/programs.js';
import { workplace } from './support.js';

/** For one node, whose package is already installed, and an archive in a directory. */
const manual = (heading: string): string =>
  documented(heading)[0]!
    .replace(/^(npm install|ARCHIVE=|AWS_).*\n/gm, '')
    .replace(/,(\d=)?10\.0\.0\.[23]:8080/g, '')
    .replace('=TOKEN', '=$token');

const trial = `set -ex
ip address add 10.0.0.1/32 dev lo
cd /certs
printf '[Service]\\nMemoryMax=512M\\n' | install -D -m 644 /dev/stdin /etc/systemd/system/distributed.service.d/memory.conf
eventually() { for _ in $(seq 150); do "$@" && return; sleep 2; done 2>/dev/null; false; }
serves() { (exec 3<>/dev/tcp/10.0.0.1/9091; printf 'GET %s HTTP/1.0\\r\\n\\r\\n' $1 >&3; grep -q "$2" <&3); }
restarted() { [ "$(systemctl show --value -p NRestarts $1)" -gt $2 ]; }
survives() {
  local before=$(systemctl show --value -p NRestarts $1)
  systemctl kill --kill-whom=main --signal=$2 $1
  eventually restarted $1 $before
  eventually serves /readyz '200 OK'
}
data=/var/lib/distributed/data
${manual('systemd')}
eventually serves /readyz '200 OK'
echo 'an example password' | distributed user add app --backup --keys '' --data-dir $data
token=$(distributed user token app --data-dir $data)
client() { DISTRIBUTED_TOKEN=$token distributed "$@" --at 10.0.0.1:8080 --tls-ca ca.pem --timeout 120s; }
# Under emulation, a TLS handshake can outlast the client's timeout.
eventually client set key kept
survives distributed KILL
survives distributed HUP
${manual('A continuous backup with systemd')}
eventually serves /metrics '^distributed_archived_timestamp_seconds [1-9]'
survives distributed-backup HUP
systemctl stop distributed-backup distributed
rm -r $data
sudo -u distributed distributed backup restore /var/lib/distributed-archive --data-dir $data
systemctl start distributed
eventually serves /readyz '200 OK'
echo "the key was $(eventually client get key)"
`;

const unit = `[Service]
ExecStart=bash -c 'bash /trial.sh || journalctl --no-pager -n 40 -u "distributed*"; systemctl poweroff -ff'
StandardOutput=tty
TTYPath=/dev/ttyS0
`;

it('the units survive SIGKILL and SIGHUP, serve metrics, and restore from their archive', async () => {
  const { cwd, run } = workplace();
  await run(`cp -a "$SYSTEM" root
    npm pack --ignore-scripts "$CLONE"
    npm install --global --ignore-scripts --prefix root/usr/local ./distributed-*.tgz
    cd root
    usr/local/bin/distributed cert ca
    usr/local/bin/distributed cert node 1 10.0.0.1`);
  writeFileSync(join(cwd, 'root/trial.sh'), trial);
  writeFileSync(join(cwd, 'root/etc/systemd/system/trial.service'), unit);
  const output = await run(`mkfs.ext4 -q -d root disk 3G
    timeout 2000 qemu-system-x86_64 -cpu Nehalem -smp 1 -m 2048 -nic none -display none -serial file:log -no-reboot \\
      -kernel "$REAL_PARTS/vmlinuz" -drive file=disk,format=raw,if=none,id=d -device nvme,drive=d,serial=d \\
      -append 'root=/dev/nvme0n1 rootwait rw quiet panic=-1 console=ttyS0 systemd.unit=trial.service systemd.firstboot=0'
    tail -n 80 log`);
  expect(output).toContain('the key was kept');
});
