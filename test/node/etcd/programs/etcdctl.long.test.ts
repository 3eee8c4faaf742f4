/** etcdctl 3.5. */
import { expect, it, onTestFinished } from 'vitest';
import { shell } from '../../../system/deploy/programs.js';
import { example } from '../support/guide.js';
import { addressesOf, startEtcd, throughFaults } from '../support/members.js';
import { background, whileRunning } from '../support/programs.js';
import { secureWorkplace, workplace } from '../support/workplace.js';

interface Listing {
  readonly header: { readonly revision: number };
  readonly kvs: readonly { readonly value: string; readonly version: number }[];
}

it("runs the guide's commands, and the others that are served", async () => {
  const { addresses, run } = await workplace();
  const printed = await run(example('etcdctl', 'sh', addresses));
  expect(printed).toMatch(/^OK\ngreeting\nhello\nonly one at a time\n(127\.0\.0\.1:\d+, \w+, 3\.5\.\d+, .*\n){3}$/);
  expect(await run('etcdctl member list')).toMatch(/^(\w+, started, .*, false\n){3}$/);
  expect(await run('etcdctl endpoint health --cluster 2>&1')).toMatch(/^(.* is healthy: .*\n){3}$/);
  const txn = `printf 'value("greeting") = "hello"\\n\\nput greeting bye\\n\\n\\n' | etcdctl txn`;
  expect(await run(`${txn}; ${txn}`)).toBe('SUCCESS\n\nOK\nFAILURE\n');
  const { header } = JSON.parse(await run('etcdctl del greeting -w json')) as Listing;
  const old = `etcdctl get greeting --print-value-only --rev ${header.revision - 1}`;
  expect(await run(old)).toBe('bye\n');
  await run(`etcdctl compact ${header.revision}; etcdctl defrag; etcdctl alarm list`);
  await expect(run(old)).rejects.toThrow('required revision has been compacted');
});

it('watches, keeps a lease and stays elected through faults', async () => {
  const { members, cwd, withEndpoints, run, runUntilDone } = await workplace();
  const start = (...args: string[]) => background(['etcdctl', '--keepalive-time=10s', ...args], cwd, withEndpoints);
  const { header } = JSON.parse(await run('etcdctl put count 0 -w json')) as Listing;
  const watch = start('watch', 'count', '--rev', `${header.revision}`, '-w', 'json');
  const [, lease] = (await run('etcdctl lease grant 40')).split(' ');
  await run(`etcdctl put alive yes --lease ${lease}`);
  const keeper = start('lease', 'keep-alive', lease!);
  const winner = start('elect', 'chief', 'ada');
  await whileRunning(winner, 'ada is elected', () => winner.stdout.includes('ada'));
  const waiter = start('elect', 'chief', 'bob');
  const versions = () => [...watch.stdout.matchAll(/"version":(\d+)/g)].map(([, version]) => Number(version));
  let count = 0;
  await throughFaults(members, async () => {
    await runUntilDone(`etcdctl put count ${++count}`);
    const [entry] = (JSON.parse(await runUntilDone('etcdctl get count -w json')) as Listing).kvs;
    expect(atob(entry!.value)).toBe(`${count}`);
    await whileRunning(watch, 'the watch has the put', () => versions().includes(entry!.version));
    expect(await runUntilDone('etcdctl get alive')).toBe('alive\nyes\n');
    expect(await runUntilDone(`timeout 20 etcdctl lock --ttl 5 job-${count} echo held`)).toBe('held\n');
  });
  expect(versions()).toEqual(versions().map((_, i) => i + 1));
  const renewals = keeper.stdout.length;
  await whileRunning(keeper, 'the lease is renewed', () => keeper.stdout.length > renewals);
  expect(waiter.stdout).toBe('');
  winner.child.kill('SIGINT');
  await whileRunning(waiter, 'bob is elected', () => waiter.stdout.includes('bob'));
});

it('moves the data of an etcd as the guide says', async () => {
  const { addresses, cwd, env, run } = await workplace();
  const old = await startEtcd(1);
  onTestFinished(() => old.stop());
  const [source] = addressesOf(old);
  const onOld = (script: string) => shell(script, { cwd, env: { ...env, ETCDCTL_ENDPOINTS: source } });
  // The mirror reads 1,000 keys at a time.
  await onOld(`for i in $(seq 12); do (echo; seq -f "put key/$i/%g value" 100; echo; echo) | etcdctl txn; done`);
  await onOld(`printf '\\0\\377\\n' | etcdctl put binary`);
  const [, lease] = (await onOld('etcdctl lease grant 600')).split(' ');
  await onOld(`etcdctl put lock held --lease ${lease}`);
  const command = example('Move the data', 'sh', addresses).replace('old-etcd:2379', source!);
  const mirror = background(command.trim().split(' '), cwd, env);
  const list = "etcdctl get --prefix '' --hex";
  const isCopied = async () => (await run(list)) === (await onOld(list));
  await whileRunning(mirror, 'the keys are copied', isCopied);
  await onOld(`etcdctl put key/1/1 changed; etcdctl del --prefix key/2/; etcdctl lease revoke ${lease}`);
  await whileRunning(mirror, 'the changes are copied', isCopied);
  expect(await run("etcdctl get --prefix '' -w fields --count-only")).toContain('"Count" : 1101\n');
});

it('logs in with TLS as the guide says, or with a certificate', async () => {
  const { addresses, run } = await secureWorkplace();
  const [addUser, put] = example('Users and TLS', 'sh', addresses).split('\n');
  await run(`echo secret | ${addUser}; distributed cert client patroni`);
  expect(await run(`${put} --password secret`)).toBe('OK\n');
  await expect(run(`${put} --password wrong`)).rejects.toThrow('authentication failed');
  const etcdctl = `etcdctl --endpoints https://${addresses[0]} --cacert certs/ca.pem`;
  await expect(run(`${etcdctl} get /service/note`)).rejects.toThrow('user name is empty');
  const certified = `${etcdctl} --cert certs/patroni.pem --key certs/patroni.key`;
  expect(await run(`${certified} get /service/note`)).toBe('/service/note\nhello\n');
  await expect(run(`${certified} put other 1`)).rejects.toThrow('permission denied');
});
