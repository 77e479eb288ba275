// --- The page of a job --------------------------------------------------------------------

/**
 * The parts of the overview and of /v1/setup that the page reads.
 * @typedef {{id: string, kind: string, queue: string, job: string, example: string}} JobProblem
 * @typedef {{queue: string, pauses?: {job: string}[], unshared?: string}} JobQueue
 * @typedef {{job: string, timeout_ms: number, memory_bytes: number, concurrency: number, rate: string, limits?: string[], instances: string,
 *   retry: string, grants: string[]}} JobSetup
 */

const latestRuns = 10, fullCauses = 5;

/**
 * jobState says whether the job's messages can run.
 * @param {string} job
 * @param {{state: string, digest: string, error?: string, canary_percent?: number} | undefined} handler
 */
function jobState(job, handler) {
  /** @type {JobQueue[]} */
  const queues = overview.queues;
  const pauses = queues.flatMap((s) => (s.pauses || []).filter((p) => p.job === job || (!p.job && may('read', s.queue, job) && rights.queues.length > 0))
    .map((p) => el('span', {class: 'warn'}, `${s.queue}: ${pauseText(p, s.unshared)}`)));
  return [el('p', {key: 'state', class: 'words'}, handler ? [stateBadge(handler), canaryBadge(handler), handler.digest && version(handler.digest)] : badge('no handler', 'bad'), pauses),
    handler?.error && el('p', {class: 'bad'}, 'This host has refused the newest module: ', handler.error),
    servingOf(job).length > 1 && el('div', {class: 'words'}, 'The hosts serve:', spread(job))];
}

/** @param {string} job */
function jobProblems(job) {
  /** @type {JobProblem[]} */
  const all = overview.problems.filter((/** @type {JobProblem} */ p) => p.job === job);
  const dead = all.filter((p) => p.kind === 'dead');
  const items = all.map((p) => (p.kind === 'dead' && p.example && dead.indexOf(p) < fullCauses ? causeItem(p) : briefItem(p)));
  const queues = [...new Set(dead.map((p) => p.queue))];
  return [heading(all.length ? many(all.length, 'problem') : 'No problems',
    queues.map((queue) => link(queues.length > 1 ? `Dead letters in ${queue}` : 'All dead letters', address('#/dead/' + q(queue), {job})))),
  problemList(items), overview.problem_count > overview.problems.length && el('p', {class: 'muted'}, 'There may be more. To list all: ', el('code', {}, command('guesthand status --job', job))),
  batchList(overview.batches.filter((/** @type {{job: string}} */ b) => b.job === job).slice(0, 3))];
}

/**
 * @param {string} job
 * @param {{items: {customer?: string, match?: string}[], silent?: string[], failed?: string}} runs
 */
const jobRuns = (job, runs) => [heading('Latest runs', link('Runs', address('#/runs', {job})), may('inspect') && link('Logs', address('#/logs', {job}))), unanswered(runs.silent),
  runs.items.length ? table('Runs', headsOf(runs.items, false), runs.items.map((r) => runRow(r, false, {job})), 'list') : el('p', {class: 'muted'}, runs.failed || 'There are no runs yet.')];

/** @param {JobSetup | undefined} s */
const jobGrants = (s) => s && [heading('Grants and limits'), el('dl', {key: 'grants', class: 'panel columns'},
  fact('May', s.grants.length ? s.grants.map((grant) => el('div', {}, grant)) : muted('only compute')),
  fact('Timeout', `${count(s.timeout_ms / 1000)} s`), fact('Memory', bytes(s.memory_bytes)), fact('Concurrency', s.concurrency ? count(s.concurrency) : muted('its queue’s')),
  fact('Rate', [s.rate || 'any', ...s.limits || []].join('; ')), fact('Instances', s.instances), fact('Retry', s.retry || muted('its queue’s')))];

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} job
 * @param {URLSearchParams} params
 */
async function jobView(show, job, params) {
  const get = (/** @type {string} */ path, more = {}) => api(address(path, {job, ...more}), 'GET', undefined);
  /** @type {Parameters<typeof jobState>[1]} */
  let handler;
  /** @type {JobSetup | undefined} */
  let setup;
  /** @type {Parameters<typeof jobRuns>[1]} */
  let runs = {items: []};
  let runsAt = -1, loaded = false;
  const draw = () => {
    if (!loaded) return;
    show(heading(clip(job), steerJob(job), may('inspect') && link('Values', '#/values/' + q(job))), jobState(job, handler), jobProblems(job),
      charts(), jobRuns(job, runs), versions.parts(), jobGrants(setup));
  };
  const charts = historyPart(params, draw, job), versions = versionsPart(job, draw);
  const loadSettings = async () => {
    const [handlers, setups] = await Promise.all([get('/v1/handlers'), get('/v1/setup')]);
    [handler, setup] = [handlers.items[0], setups.handlers[0]];
  };
  const loadRuns = async () => {
    if (runsAt === ended()) return;
    runsAt = ended();
    runs = await get('/v1/runs', {limit: latestRuns}).catch((err) => ({items: [], failed: err.message}));
  };
  await Promise.all([versions.refresh(), loadSettings(), loadRuns()]);
  loaded = true;
  draw();
  const updates = [paced(versions.refresh, 500), paced(loadSettings, 2000), paced(loadRuns)];
  return async () => {
    draw();
    await Promise.all(updates.map((update) => update()));
    draw();
  };
}

// home returns the address at which a token begins. A limited one begins with its job, or with the list of its jobs.
function home() {
  if (!rights.queues.length || !overview.handlers.length) return '#/overview';
  return overview.handlers.length === 1 ? '#/handlers/' + q(overview.handlers[0].job) : '#/handlers';
}
