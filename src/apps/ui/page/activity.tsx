/** The Activity view: the long requests, the rates of commands and the slow log, of all nodes. */
import type { Activity, LongRequest } from '../api.js';
import { type Live, useQuery } from './connection.js';
import { count, elapsed, rounded } from './format.js';
import { Bar, Card, Empty, Figure, Loading, Notice, Text } from './parts.js';
import { SlowLog } from './slow-log.js';

const pollOptions = { isActive: true, intervalMs: 1000 };
/** Show a notice once a reservation is this old; shorter ones are routine. */
const noticeMs = 1000;
const maxLongShown = 5;

export function ReservationNotice({ live }: { readonly live: Live }) {
  const ms = Math.max(0, ...Object.values(live.samples.at(-1)?.nodes ?? {}).map((node) => node.reservationMs));
  if (ms < noticeMs || live.connection !== 'open') return null;
  return (
    <Notice isWarning>
      A long request has reserved keys, and their other writers wait. <a href="#activity">Show the request</a>
    </Notice>
  );
}

export function ActivityView() {
  const { reply, failure } = useQuery('activity', {}, pollOptions);
  if (failure?.code === 'denied')
    return (
      <Card title="Activity">
        <Empty title="No permission">This view shows the commands of all clients, so its user needs @admin.</Empty>
      </Card>
    );
  return (
    <>
      <h1 class="hidden">Activity</h1>
      <Notice>{failure?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      <Notice isWarning>{reply?.missing.map((id) => `The figures of node ${id} are missing.`).join(' ')}</Notice>
      {reply && (
        <div class="activity">
          <LongRequests />
          <Rates rates={reply.rates} />
          <SlowLog slow={reply.slow} />
        </div>
      )}
    </>
  );
}

function LongRequests() {
  const { reply, failure } = useQuery('running', {}, pollOptions);
  const hiddenCount = (reply?.requests.length ?? 0) - maxLongShown;
  return (
    <Card title="Long requests" class="long">
      <Notice>{failure?.message}</Notice>
      {!reply && !failure && <p class="muted">Asking the nodes…</p>}
      {reply?.requests.length === 0 && <p class="muted">None is running.</p>}
      <ul>{reply?.requests.slice(0, maxLongShown).map(longRequest)}</ul>
      {hiddenCount > 0 && <p class="muted">and {count(hiddenCount)} more</p>}
    </Card>
  );
}

const longRequest = (request: LongRequest) => (
  <li>
    <p>
      <Text bytes={`${request.command.toUpperCase()} ${request.digest}`} />
      {request['holds-reservation'] === 1 && <span class="badge frozen">holds the reservation</span>}
    </p>
    <dl>
      <Figure label="Running">{elapsed(request['running-ms'])}</Figure>
      <Figure label="Waiting">{elapsed(request['waiting-ms'])}</Figure>
      <Figure label="Reserved">{elapsed(request['reserved-ms'])}</Figure>
      <Figure label="Keys">{count(request.keys)}</Figure>
      <Figure label="Node">{request.node}</Figure>
      <Figure label="User">
        <Text bytes={request.user} />
      </Figure>
      <Figure label="Client">{request.addr}</Figure>
    </dl>
  </li>
);

function Rates({ rates }: Pick<Activity, 'rates'>) {
  const total = rates?.reduce((sum, [, rate]) => sum + rate, 0) ?? 0;
  return (
    <Card title="Commands a second" aside={rates && <span class="muted small">{rounded(total)} in all</span>}>
      {!rates?.length && <p class="muted">{rates ? 'No commands in the last seconds.' : 'Measuring…'}</p>}
      <ol>
        {rates?.map(([command, rate]) => (
          <li key={command} class="share">
            <Text bytes={command.toUpperCase()} />
            <span class="amount">{rounded(rate)}</span>
            <Bar share={rate / total} />
          </li>
        ))}
      </ol>
    </Card>
  );
}
