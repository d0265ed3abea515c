// The progress of the job queue scenario.
import { counted } from '../parts/units.js';
import type { JobCounts } from '../source/source.js';

export const JobsCard = ({ jobs }: { jobs: JobCounts }) => (
  <section class="layer jobs" aria-label="Job queue">
    <header>
      <h2>Job queue</h2>
      <p class="small soft" role="status">{jobs.isFinished ? 'finished' : 'running'}</p>
    </header>
    <dl class="counters">
      {(['queued', 'completed', 'lost'] as const).map((name) => (
        <div key={name} class={name === 'lost' && jobs.lost > 0 ? 'bad' : ''}>
          <dt>{name}</dt>
          <dd data-count={`jobs-${name}`}>{jobs[name]}</dd>
        </div>
      ))}
    </dl>
    <div class="fill" role="img" aria-label={`${jobs.completed} of ${jobs.total} jobs completed`}>
      <i style={{ width: `${(jobs.completed / jobs.total) * 100}%` }} />
    </div>
    <p class="small soft">
      {counted(jobs.retries, 'command')} retried, {counted(jobs.repeated, 'job')} run twice. A job is lost if its push was
      acknowledged and the cluster no longer has it as waiting, active or done.
    </p>
  </section>
);
