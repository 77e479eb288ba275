// --- Replays and drops --------------------------------------------------------------------

// The host carries out a batch by itself. A drop can be undone for this time.
const undoTime = '15s';

let justStarted = null; // the next overview may be older than this batch

async function startBatch(body) {
  justStarted = {batch: await api('/v1/batches', 'POST', body), on: overview.started};
  drawPending();
  if (tick) tick();
}

const replayAll = (selection) => startBatch({verb: 'replay', ...selection});

// dropAll drops the n oldest letters of a selection. Letters stay if they died after last, because n does not count them.
async function dropAll(selection, n, last) {
  const before = new Date(+new Date(last) + 1); // a Date cuts off parts of a millisecond
  if (n > 0 && await sure(`Drop ${many(n, 'dead letter')}?`, 'You can undo this for 15 seconds. Then their messages are deleted permanently.', 'Drop', 'danger')) {
    await startBatch({verb: 'drop', wait: undoTime, ...(selection.entries ? {} : {limit: n, before}), ...selection});
    $('pending').querySelector('button')?.focus(); // on Undo, which a keyboard could not reach in time
  }
}

// batchText says how far a batch is, or how its messages ended.
function batchText(b) {
  const [doing, done] = b.verb === 'replay' ? ['Replaying', 'Replayed'] : ['Dropping', 'Dropped'];
  const wait = Math.ceil((new Date(b.begins) - now()) / 1000);
  if (b.state === 'waiting') return `${doing} ${many(b.total, 'dead letter')}` + (wait > 0 ? ` in ${wait} s` : '');
  if (b.state === 'stopped' && !b.done && !b.error) return `${b.verb === 'replay' ? 'Replay' : 'Drop'} of ${many(b.total, 'dead letter')} undone`;
  const ends = [['succeeded', 'good', 'succeeded'], ['died', 'bad', 'died again'], ['other', '', 'ended in another way'], ['left', 'muted', 'not finished yet']]
    .filter(([key]) => b[key]).map(([key, kind, text], i) => [i ? ', ' : ': ', el('span', {class: kind}, `${count(b[key])} ${text}`)]);
  return [`${b.state === 'running' ? doing : done} ${count(b.done)} of ${count(b.total)}`, ends, b.error && el('span', {class: 'bad'}, `; stopped: ${b.error}`)];
}

const stopButton = (b) => may('operate') && (b.state === 'waiting' || b.state === 'running') &&
  act(b.state === 'waiting' ? 'Undo' : 'Stop', () => api('/v1/batches/' + q(b.id), 'DELETE'));

// save downloads the dead letters of a batch, as long as they exist.
const save = (b) => may('operate') && b.verb === 'drop' && b.state === 'waiting' && b.worker === overview.worker && act('Save them', async () => {
  const path = '/v1/batches/' + q(b.id);
  const undo = async (error) => { await api(path, 'DELETE'); throw error; }; // the host may think that the download worked
  const res = await ask(path + '/letters').catch(undo);
  if (!res.ok) throw new Error((await res.json()).error.text);
  const a = el('a', {download: `dead-letters-${b.queue}.jsonl`, href: URL.createObjectURL(await res.blob().catch(undo))});
  a.click();
  URL.revokeObjectURL(a.href);
});

// drawPending shows the batches that have not ended, in every view.
function drawPending() {
  if (justStarted?.on !== overview.started || overview.batches.some((b) => b.id === justStarted.batch.id)) justStarted = null;
  else overview.batches.unshift(justStarted.batch);
  fill($('pending'), overview.batches.filter((b) => b.state === 'waiting' || b.state === 'running')
    .map((b) => el('p', {key: b.id, class: 'toast'}, el('span', {}, batchText(b)), stopButton(b), save(b))));
}

const batchList = (batches) => batches.length > 0 && [heading('Replays and drops'), table('Replays and drops', [['Began'], ['Result'], ['Dead letters']],
  batches.map((b) => el('tr', {key: b.id}, cell(when(b.begins)), cell(el('strong', {}, batchText(b)), b.total === 1 && [' ', messageLink(b.message, b.queue)]),
    prose(muted(where(b), b.text && `: ${b.text}`)))), 'list')];

// --- Problems -----------------------------------------------------------------------------

const problemNames = {host: 'Host away', broker: 'Broker away', database: 'Database', stuck: 'Stuck', handler: 'Broken module', deploy: 'Deploy', versions: 'Hosts differ',
  key: 'Wrong key', journal: 'Lost journals', failing: 'Failing', 'no-handler': 'No handler',
  interrupted: 'Interrupted', refused: 'Refused', unscheduled: 'Not scheduled', starting: 'Slow starts',
  cluster: 'Cluster', restarts: 'Restarts', backlog: 'Backlog', webhook: 'Refused events', 'webhook-id': 'Ids of events', schedule: 'Schedules', history: 'History',
  queue: 'Faulty queue', store: 'Stores differ', lists: 'Lists unread', 'older-host': 'Older host',
  restored: 'Broker restored', damage: 'Damaged file', eviction: 'Broker evicts', full: 'Full store', disk: 'Disk',
  package: 'Missing package', rehearsal: 'Build again',
  results: 'Results not shared', erasure: 'Not erased', dead: 'Dead letters', customers: 'Customers', paused: 'Paused'};
const where = (x) => [clip(x.job), x.queue].filter(Boolean).join(' on ');
const lettersOf = (p, customer) => address('#/dead/' + q(p.queue), {cause: p.example && p.id, customer});
const small = (...c) => el('div', {class: 'muted'}, c);

// servingOf returns the versions of a job, each as [digest, number of hosts].
const servingOf = (job, serving = overview.serving) => serving.filter((m) => m.job === job).map((m) => [m.digest, m.hosts]);
const spread = (job, serving) => servingOf(job, serving).map(([digest, n]) => el('div', {class: 'warn'}, version(digest), ` on ${many(n, 'host')}`));

// fixOf counts the hosts that have the job of a cause, and those where its first version was replaced.
function fixOf(p) {
  const serving = servingOf(p.job), others = serving.filter(([digest]) => digest !== p.digest);
  return {hosts: sum(serving.map(([, n]) => n)), replaced: sum(others.map(([, n]) => n)), digests: others.map(([digest]) => digest)};
}

// fixText says whether the version of a cause still serves. It is green only if all hosts are known to have the same new one.
function fixText(p) {
  const {hosts, replaced, digests} = fixOf(p), unsure = !overview.hosts.length || overview.problems.some((x) => x.kind === 'host');
  if (!replaced) return hosts > 0 && small('still in use');
  if (replaced < hosts) return el('div', {class: 'warn'}, `replaced on ${count(replaced)} of ${count(hosts)} hosts`);
  if (unsure) return el('div', {class: 'warn'}, 'replaced, but not all hosts have answered');
  if (digests.length > 1) return [el('div', {class: 'warn'}, 'replaced, but the hosts differ:'), spread(p.job)];
  return el('div', {class: 'good'}, 'replaced by ', version(digests[0]), hosts > 1 && ` on all ${count(hosts)} hosts`);
}

// replayCause replays dead letters of a cause. It asks first if only some hosts have a new version.
async function replayCause(p, selection) {
  const {hosts, replaced} = fixOf(p);
  if (p.digest && replaced > 0 && replaced < hosts && !await sure(`Only ${count(replaced)} of ${count(hosts)} hosts ${replaced === 1 ? 'has' : 'have'} a new version`,
    'Any host may get a replayed message. Where the old version still serves, it will probably die again.', 'Replay anyway')) return;
  await replayAll(selection);
}

// versionFact says which version ran when a cause began, and whether it still serves.
function versionFact(p) {
  return fact('Began with version', version(p.digest), known(p.loaded) && small(`${length(Math.max(1000, new Date(p.first) - new Date(p.loaded)))} after it was deployed`), fixText(p));
}

function problemFacts(p) {
  return el('dl', {class: 'columns'},
    fact('How many', el('strong', {}, many(p.count, 'dead letter')), p.count > 1 && small(`the last one ${age(p.last)} ago`)),
    known(p.first) && fact('Since', when(p.first), small(age(p.first), ' ago')),
    p.digest && versionFact(p),
    p.versions && fact('Lines', p.versions.map((v) => el('div', {class: v.more_lines ? 'warn' : ''}, v.lines.join(', '), v.truncated && ' and others', ' in ', version(v.digest),
      v.more_lines && ', more than before'))),
    p.customers.length > 0 && fact('Customers', el('div', {class: 'words'}, p.customers.map((c) => el('span', {}, el('a', {href: lettersOf(p, c.name)}, clip(c.name)), ' ' + count(c.count))),
      p.other_customers > 0 && muted(`and ${count(p.other_customers)} more`))));
}

function problemActions(p) {
  if (p.kind === 'customers') return [link('Handlers', '#/handlers'), link('Dead letters', '#/dead')];
  if (p.kind === 'paused') return may('operate') && act('Resume', () => (p.workers?.some((w) => w !== overview.worker) ? resumeEverywhere : resume)(p.queue, p.job));
  if (p.kind === 'failing') return [link('See the failures', address('#/runs', {job: p.job, end: 'failed'})), steerJob(p.job)];
  if (['refused', 'interrupted', 'starting'].includes(p.kind)) return link('See the runs', address('#/runs', {job: p.job}));
  if (p.kind === 'deploy' || p.kind === 'versions') return p.job ? link('Versions', '#/handlers/' + q(p.job)) : link('Handlers', '#/handlers');
  if (['queue', 'store', 'full', 'journal', 'webhook', 'webhook-id', 'schedule', 'restarts'].includes(p.kind)) return false;
  if (p.kind === 'stuck') return false; // the messages are at the broker, where no list has them
  if (p.kind === 'database') return p.count > 0 && link('List', address('#/waiting', {why: 'database'}));
  if (p.kind !== 'dead') return p.count > 0 && link('List', address('#/waiting', {job: p.job}));
  const these = {queue: p.queue, cause: p.id, after: p.after};
  return [link('See one', address('#/runs/' + q(p.example), {queue: p.queue})), link('List', lettersOf(p)), may('operate', p.queue, p.job) && [
    p.count > 1 && act('Try one', () => replayCause(p, {...these, limit: 1}), 'strong'),
    act(`Replay ${count(p.count)}`, () => replayCause(p, these)),
    p.job && !pausesOf(p.queue).some((x) => x.job === p.job) && act(`Pause ${clip(p.job)}`, () => pause([p.queue], p.job)),
    act(`Drop ${count(p.count)}`, () => dropAll(these, p.count, p.last), 'danger')]];
}

const hostsOf = (p) => p.workers && overview.hosts.length > 1 && 'on ' + (p.workers.length === overview.hosts.length ? 'all hosts' : p.workers.join(', '));
const problemTitle = (p) => el('span', {}, badge(problemNames[p.kind] || p.kind, {page: 'bad', ticket: 'warn'}[p.severity] || ''), ' ',
  p.severity === 'page' && [el('strong', {class: 'bad'}, 'Act now'), ' '], el('strong', {}, where(p)));

// briefItem shows a problem in two lines.
const briefItem = (p) => el('li', {key: p.id + p.queue, class: 'brief'},
  el('div', {}, el('p', {class: 'words'}, problemTitle(p), p.count > 0 && muted(many(p.count, {dead: 'dead letter', failing: 'failed run', refused: 'run', starting: 'start', interrupted: 'message', journal: 'message', full: 'time', restarts: 'time', webhook: 'request', 'webhook-id': 'request', schedule: 'schedule'}[p.kind] || 'waiting message')),
    known(p.first) && muted('since ', when(p.first)), hostsOf(p) && muted(hostsOf(p))), el('p', {}, p.text)),
  el('div', {class: 'actions'}, p.kind === 'dead' ? link('Open', lettersOf(p)) : problemActions(p),
    p.past && may('operate') && !rights.queues.length && act('Acknowledge', () => api(`/v1/problems/${q(p.id)}/acknowledge`, 'POST'))));

// causeItem shows a cause of dead letters in full.
function causeItem(p) {
  const last = overview.batches.find((b) => b.cause === p.id);
  return el('li', {key: p.id + p.queue}, el('p', {}, problemTitle(p)), el('h3', {}, p.text || 'no reason'), problemFacts(p),
    el('div', {class: 'actions'}, problemActions(p), last && el('span', {role: 'status'}, batchText(last))));
}

const problemList = (items) => items.length > 0 && el('ul', {key: 'problems', class: 'problems panel'}, items);

// causeTable is the short form of problems with dead letters.
const causeTable = (problems) => problems.length > 0 && table('Causes', [['Letters', 'number'], ['Job'], ['Cause'], ['First', 'minor'], ['Last', 'minor']],
  problems.map((p) => el('tr', {key: p.id + p.queue}, num(p.count), cell(where(p)), prose(el('a', {href: lettersOf(p)}, p.text || 'no reason')), cell(when(p.first)), cell(when(p.last)))), 'list');

// problemsPart shows the largest causes of dead letters in full, and the other problems briefly.
function problemsPart() {
  // One problem without a job stands for all that have an owner. A limited token does not get that one.
  const folded = overview.problems.some((p) => !p.job && ['customers', 'starting'].includes(p.kind));
  const counted = overview.problems.filter((p) => !folded || !p.owner);
  const n = overview.problem_count, dead = counted.filter((p) => p.kind === 'dead');
  const full = dead.filter((p) => p.example).filter((p, i, all) => i < 3 && p.count * 10 > all[0].count);
  const shown = counted.filter((p) => dead.indexOf(p) < 6);
  return [heading(n ? many(n, 'problem') : 'No problems'),
    problemList(shown.map((p) => (full.includes(p) ? causeItem(p) : briefItem(p)))) || el('p', {class: 'muted'}, 'Brokers and hosts answer, no queue is stuck, no job keeps failing, and there are no dead letters.'),
    n > shown.length && el('p', {class: 'muted'}, `There are ${count(n - shown.length)} more. See `, el('a', {href: '#/dead'}, 'the causes'), ', or run ', el('code', {}, 'guesthand status --json'), '.')];
}
