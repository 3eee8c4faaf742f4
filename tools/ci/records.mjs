/**
 * The results of `.ci/full`, one line of JSON each. A result is appended at once, so a killed run loses only the jobs
 * in progress.
 */
import { appendFileSync, existsSync, readFileSync } from 'node:fs';

export class Records {
  #path;
  #byJob = new Map();

  constructor(path) {
    this.#path = path;
    for (const line of existsSync(path) ? readFileSync(path, 'utf8').split('\n') : []) {
      try {
        this.#index(JSON.parse(line));
      } catch {
        // A kill or a full disk has cut this line short, so its job runs again.
      }
    }
  }

  #index(record) {
    this.#byJob.set(record.job, [...(this.#byJob.get(record.job) ?? []), record]);
  }

  add(job, result) {
    const record = { job: job.name, hash: job.hash, options: job.options, time: Date.now(), ...result };
    // The line break comes first, so that a torn line cannot damage this one.
    appendFileSync(this.#path, `\n${JSON.stringify(record)}`);
    this.#index(record);
  }

  /** The job's results on its present inputs, oldest first. */
  current(job) {
    return (this.#byJob.get(job.name) ?? []).filter(({ hash }) => hash === job.hash);
  }

  /** `passed`, `failed`, `outdated` if the job has run only on other inputs, or `pending` if it has never run. */
  status(job) {
    return this.current(job).at(-1)?.outcome ?? (this.#byJob.has(job.name) ? 'outdated' : 'pending');
  }

  /** A pass with other options, such as smaller sizes, does not stand for this run. */
  isDone(job) {
    const latest = this.current(job).at(-1);
    return latest?.outcome === 'passed' && latest.options.join() === job.options.join();
  }

  latest(job) {
    return this.#byJob.get(job.name)?.at(-1);
  }

  /** The jobs left to run: failed ones, then new ones, then those that passed longest ago. */
  due(jobs) {
    const rank = (job) => (this.latest(job)?.outcome === 'failed' ? -1 : (this.latest(job)?.time ?? 0));
    return jobs.filter((job) => !this.isDone(job)).sort((a, b) => rank(a) - rank(b));
  }
}
