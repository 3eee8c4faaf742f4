/** The workflows, and the image as Buildah builds it from a clone that other users may not read. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { workplace } from './support.js';

it('the workflows pass actionlint and shellcheck', async () =>
  expect(await workplace().run('cd "$CLONE" && actionlint .github/workflows/*.yml')).toBe(''));

it('the image serves as its own user, passes its health check, saves a backup and stops', async () => {
  const { cwd, run } = workplace();
  const compose = JSON.parse(await run('docker-compose -f "$CLONE/deploy/compose.yaml" config --format json'));
  const check = `set -e
    distributed cert ca
    distributed cert node 1 127.0.0.1
    distributed --advertise 127.0.0.1:8080 --http-port 9091 \\
      --tls-ca certs/ca.pem --tls-cert certs/node-1.pem --tls-key certs/node-1.key &
    until node -e "${compose.services['node-1'].healthcheck.test.at(-1)}" 2>/dev/null; do kill -0 $!; sleep 1; done
    echo 'an example password' | distributed user add app --keys ''
    distributed backup save backup
    distributed backup verify backup
    kill $!
    wait $!
    echo "stopped as $(id -u)"`;
  writeFileSync(join(cwd, 'check.sh'), check);
  const output = await run(`export BUILDAH_ISOLATION=chroot
    buildah="buildah --storage-driver vfs --root $PWD/storage --runroot $PWD/state"
    (umask 027; mkdir clone; git -C "$CLONE" ls-files -z | tar -c -C "$CLONE" --null -T - | tar -x --no-same-permissions -C clone)
    base=$($buildah from scratch)
    top=$($buildah mount $base)
    cp -a "$SYSTEM/." $top
    # npm needs the registry and the certificates of this machine.
    cp /etc/ssl/certs/ca-certificates.crt $top/etc/host-ca.crt
    $buildah config --env PATH=/usr/local/bin:/usr/bin:/bin --env npm_config_cafile=/etc/host-ca.crt \\
      --env npm_config_registry="$(npm config get registry)" $base
    $buildah commit -q --rm $base localhost/node:24-slim
    $buildah build --pull-never -f clone/deploy/Dockerfile -t distributed clone
    install -d -o 1000 -g 1000 data
    unshare --net sh -c 'ip link set lo up && exec "$@"' sh $buildah run --cap-drop all \\
      -v $PWD/data:/var/lib/distributed $($buildah from --pull-never distributed) -- bash -c "$(cat check.sh)"`);
  expect(output).toContain('stopped as 1000');
});
