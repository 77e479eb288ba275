// --- Everything that follows from a message -------------------------------------------------

/**
 * The answer of /v1/tree.
 * @typedef {'dead' | 'rejected' | 'running' | 'waiting' | 'cancelled' | 'merged' | 'succeeded' | 'unknown'} TreeState
 * @typedef {Record<TreeState | 'total', number>} TreeCounts
 * @typedef {{id: string, queue: string, job: string, state: TreeState, attempts: number, error?: string, began: string, ended?: string}} TreeMessage
 * @typedef {{depth: number, queue: string, job: string, state: TreeState, count: number, began: string, ended?: string,
 *   messages: TreeMessage[], waits_for?: string}} TreeGroup
 * @typedef {TreeCounts & {tree: string, state: string, ended: boolean, cancelled_at?: string, jobs: (TreeCounts & {queue: string, job: string})[],
 *   failures: TreeMessage[], follow_ups: TreeMessage[], groups: TreeGroup[], more_groups?: number, silent?: string[], missing?: string[]}} Tree
 */

/** @type {TreeState[]} */
const treeStates = ['dead', 'rejected', 'running', 'waiting', 'cancelled', 'merged', 'succeeded', 'unknown'];
/** @type {Record<string, string>} */
const stateKinds = kinds;
// The type checker takes length for the window's number of frames.
const timeText = /** @type {(ms: number) => string} */ (/** @type {unknown} */ (length));

/** @param {TreeCounts} c */
const countsText = (c) => treeStates.filter((state) => c[state]).map((state) => `${count(c[state])} ${state}`).join(', ');

/** @param {{job: string}} m */
const jobText = (m) => clip(m.job) || 'not run yet';

/** @param {Tree} t */
const treeSummary = (t) => [badge(t.state, stateKinds[t.state]), ` ${many(t.total, 'message')}: ${countsText(t)}.`,
  t.cancelled_at && [' It was cancelled at ', when(t.cancelled_at), '.']];

/**
 * treeOf returns the tree of a message that has relatives, or null.
 * @param {Story} f
 * @returns {Promise<Tree | null>}
 */
async function treeOf(f) {
  const mark = f.runs.find((r) => r.tree && r.links)?.tree;
  return mark ? api(address('/v1/tree', {id: mark, of: f.id}), 'GET', undefined) : null;
}

/**
 * treePanel shows the state of a message's tree on the message's page.
 * @param {Tree | null} t
 */
const treePanel = (t) => t && t.total > 1 && el('p', {key: 'tree', class: 'panel'}, el('strong', {}, 'Its tree '), treeSummary(t), ' ',
  el('a', {href: '#/tree/' + t.tree}, 'Show the tree'));

/** @param {TreeMessage} m */
const failureRow = (m) => el('tr', {key: m.queue + ' ' + m.id}, cell(badge(m.state, stateKinds[m.state]), !m.ended && muted(' for a retry')), cell(jobText(m)),
  num(m.attempts), cell(messageLink(m.id, m.queue)), prose(reasonOf(m.error || '')));

/**
 * waterfall draws each group as a bar over the time of the whole tree. A group unfolds to its first messages.
 * @param {TreeGroup[]} groups
 */
function waterfall(groups) {
  const end = (/** @type {{ended?: string}} */ g) => (g.ended ? Date.parse(g.ended) : now());
  const first = Math.min(...groups.map((g) => Date.parse(g.began)));
  const whole = Math.max(1, ...groups.map((g) => end(g) - first));
  const line = (/** @type {TreeGroup | TreeMessage} */ g, /** @type {number} */ depth, /** @type {unknown[]} */ ...name) => {
    const from = Date.parse(g.began) - first;
    const took = Math.max(0, end(g) - first - from);
    const start = [el('span', {class: 'name', style: `padding-left: ${Math.min(depth, 8)}rem`}, name), el('span', {}, badge(g.state, stateKinds[g.state]))];
    if ('waits_for' in g) return [start, el('span', {class: 'reason muted'}, `closing job: waits for its cohort\u2019s ${g.waits_for}`)];
    return [start,
      el('span', {class: 'track ' + (stateKinds[g.state] || 'plain'), title: `began ${timeText(from)} after the first message`},
        el('i', {style: `left: ${100 * from / whole}%; width: ${100 * took / whole}%`})), el('span', {class: 'number muted'}, timeText(took))];
  };
  const group = (/** @type {TreeGroup} */ g, /** @type {number} */ i) => {
    const key = [i, g.queue, g.job, g.state].join(' ');
    const [one] = g.messages;
    if (g.count === 1 || !one) {
      return el('div', {key, class: 'step'}, line(g, g.depth, one ? el('a', {href: address('#/runs/' + q(one.id), {queue: one.queue})}, jobText(g))
        : [jobText(g), g.count > 1 && muted(` \u00d7 ${count(g.count)}`)]));
    }
    return el('details', {key}, el('summary', {class: 'step'}, line(g, g.depth, jobText(g), muted(` \u00d7 ${count(g.count)}`))),
      g.messages.map((m) => el('div', {class: 'step'}, line(m, g.depth + 1, messageLink(m.id, m.queue)))),
      g.count > g.messages.length && el('p', {class: 'muted'}, `and ${count(g.count - g.messages.length)} more`));
  };
  return el('div', {key: 'waterfall', class: 'panel waterfall'},
    el('p', {class: 'muted'}, 'From ', when(new Date(first).toISOString()), `, over ${timeText(whole)}`), groups.map(group));
}

/** @param {Tree} t */
async function cancelTree(t) {
  if (await sure('Cancel this tree?', 'Its running messages are stopped. The others end without a run, and so do all later ones.', 'Cancel the tree', 'danger')) {
    await api(address('/v1/tree/cancel', {id: t.tree}), 'POST', undefined);
    route();
  }
}

/** @param {Tree} t */
const queuesWithDead = (t) => [...new Set(t.jobs.filter((j) => j.dead > 0 && may('operate', j.queue)).map((j) => j.queue))];

/** @param {Tree} t */
async function replayTree(t) {
  await replayIn(queuesWithDead(t), {tree: t.tree}, many(t.dead, 'dead letter'), 'Its dead letters were dropped, or are being replayed already.');
}

/**
 * treeTitle names the first message of a tree. If an application has opened a cohort, that is the cohort's first member.
 * @param {Tree} t
 */
function treeTitle(t) {
  const first = t.groups[0]?.messages[0];
  if (!first) return 'Tree';
  const others = sum(t.groups.filter((g) => g.depth === 0).map((g) => g.count)) - 1;
  return [`Tree of ${jobText(first)} `, el('a', {class: 'mono', href: address('#/runs/' + q(first.id), {queue: first.queue})}, clip(first.id)),
    others > 0 && ` and ${count(others)} more`];
}

/** @param {Tree} t */
const treePage = (t) => [
  el('div', {key: 'title', class: 'row'}, el('h2', {}, treeTitle(t)),
    // A replay in a cancelled tree would only die again.
    t.tree && !t.cancelled_at && [queuesWithDead(t).length > 0 && act(`Replay ${many(t.dead, 'dead letter')}`, () => replayTree(t), 'strong'),
      !t.ended && (may('operate') || may('send')) && act('Cancel the tree', () => cancelTree(t), 'danger')]),
  el('p', {}, treeSummary(t)), unanswered(t.silent), incomplete(t.missing),
  t.failures.length > 0 && table('Failures', [['State'], ['Job'], ['Attempts', 'number minor'], ['Message'], ['Error']], t.failures.map(failureRow), 'list'),
  t.groups.length > 0 && waterfall(t.groups), t.more_groups && el('p', {class: 'muted'}, `${count(t.more_groups)} more lines are left out.`),
  table('Jobs', [['Job'], ['Queue', 'minor'], ['Messages', 'number'], ['States']],
    t.jobs.map((j) => el('tr', {key: j.queue + ' ' + j.job}, cell(jobText(j)), cell(j.queue), num(j.total), cell(countsText(j)))))];

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} id
 */
async function treeView(show, id) {
  let at = 0;
  const refresh = async () => {
    at = ended();
    show(treePage(await api(address('/v1/tree', {id}), 'GET', undefined)));
  };
  await refresh();
  const live = paced(refresh);
  return () => ended() !== at && live();
}

featureViews.tree = treeView;
