// --- The messages at a queue's broker -----------------------------------------------------

/**
 * An item of /v1/queues/QUEUE/messages.
 * @typedef {Waiting & {state: string, name?: string, priority: string, attempt: number, error: string, due?: string, enqueued?: string,
 *   entry?: string, ticket?: string, summary?: string, broken?: string, message?: {payload: string, payload_base64?: string, size: number, whole: boolean,
 *   headers?: Record<string, string[]>, withheld?: string[]}}} Queued
 */

/**
 * backlogLinks leads to the messages of each queue that has some.
 * @param {string | null} queue only this one
 */
const backlogLinks = (queue) => el('p', {key: 'backlogs', class: 'words'}, queueCounts()
  .filter((/** @type {{queue: string, depth: number}} */ s) => s.depth > 0 && (!queue || s.queue === queue))
  .map((/** @type {{queue: string}} */ s) => link(`Messages in ${s.queue}`, '#/waiting/' + q(s.queue))));

/**
 * queuedContent shows the beginning of a payload, and on request the rest with the headers.
 * @param {Queued} m
 */
function queuedContent({message, broken}) {
  const problem = broken && el('p', {class: 'bad'}, `Unreadable: ${broken}`);
  if (!message) return [problem, may('inspect') && muted('Hidden for this handler. ')];
  const text = message.payload_base64 || message.payload;
  const headers = Object.entries(message.headers || {}).map(([name, values]) => `${name}: ${values.join(', ')}`).join('\n');
  const title = message.payload_base64 ? 'Binary data, in Base64' : firstLine(text) || 'No payload';
  return [problem, fold(title, text && pre(text), !message.whole && muted(`Cut off or masked. The whole payload has ${many(message.size, 'byte')}.`),
    headers && pre(headers), message.withheld && muted(` Headers that are not shown: ${message.withheld.join(', ')}`))];
}

/**
 * @param {Queued} m
 * @param {number} i
 * @param {() => Promise<void>} done
 */
function queuedRow(m, i, done) {
  const [word, kind, why] = whys[reason(m)];
  // A pause or a missing handler does not hide that the message's own delay can be ended.
  const steered = {...m, until: m.due, why: m.due && m.why !== 'cancelled' ? 'delayed' : m.why};
  return el('tr', {key: [m.id, m.ticket || i].join()}, el('td', {title: why}, badge(word, kind)), cell(m.due && [when(m.due), ' ', muted(inTime(m.due))]),
    cell(clip(m.name || m.job)), cell(m.priority), num(m.attempt), cell(when(m.enqueued)), cell(m.id && messageLink(m.id, m.queue)),
    prose(queuedContent(m), m.error && muted(m.summary || firstLine(m.error))), el('td', {class: 'actions'}, m.id && steer(steered, done)));
}

const queuedHeads = [['State'], ['Due'], ['Job'], ['Priority', 'minor'], ['Attempts', 'number minor', 'Runs that have begun'], ['Sent', 'minor'], ['Message'], ['Payload'], ['']];

/**
 * backlogView shows one page. It does not change by itself, so that the rows stay under the pointer.
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} queue
 * @param {URLSearchParams} params
 */
async function backlogView(show, queue, params) {
  const filter = {state: params.get('state'), job: params.get('job')}, after = params.get('after');
  const here = (/** @type {Filter} */ changes) => address('#/waiting/' + q(queue), {...filter, ...changes});
  const choose = (/** @type {string} */ name) => (/** @type {{target: HTMLInputElement}} */ e) => { location.hash = here({[name]: e.target.value.trim()}); };
  /** @type {{items: Queued[], next?: string, silent?: string[], unlisted?: {driver: string, depth: number}}} */
  let answer;
  const list = () => {
    const {items, next, unlisted} = answer;
    if (unlisted) return empty(`A broker of the driver ${unlisted.driver} cannot list messages. This queue has ${many(unlisted.depth, 'unfinished message')}.`);
    if (items.length) return table('Messages', queuedHeads, items.map((m, i) => queuedRow(m, i, refresh)));
    return empty(next ? 'This part of the queue has no such messages. The next page may have some.' : 'No such messages wait at the broker.');
  };
  const draw = () => {
    const counts = queueCounts().find((/** @type {{queue: string}} */ s) => s.queue === queue);
    const states = [['', 'all'], ['waiting', 'ready to run'], ['delayed', 'delayed']];
    show(heading(`Messages in ${queue}`, act('Refresh', refresh, '')),
      el('div', {key: 'filters', class: 'filters'},
        el('label', {}, 'State', el('select', {onchange: choose('state')}, states.map(([value, text]) => el('option', {value, selected: value === (filter.state || '')}, text)))),
        el('label', {}, 'Job', jobField(filter.job, choose('job'))),
        counts && muted(`${count(counts.depth)} unfinished, ${count(counts.delayed)} delayed`)),
      unanswered(answer.silent), list(),
      el('p', {key: 'pages', class: 'words'}, after && link('First page', here({})), answer.next && link('Next page', here({after: answer.next})),
        el('a', {href: address('#/waiting', {queue})}, 'Messages that hosts have received')));
  };
  const refresh = async () => {
    answer = await api(address(`/v1/queues/${q(queue)}/messages`, {...filter, after, limit: 50}), 'GET', undefined);
    draw();
  };
  await refresh();
  return draw;
}
