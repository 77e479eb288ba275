// --- Handlers -----------------------------------------------------------------------------

const stateOf = (h) => ({ready: ['ready', 'good'], loading: ['loading', 'warn'], absent: ['on other hosts', '']}[h.state] || [h.state, 'bad']);
const stateBadge = (h) => badge(...stateOf(h));

// handlerRow shows a handler with the sum of its last day, if it has run.
function handlerRow(h, day, serving) {
  const [word, kind] = stateOf(h);
  const t = tally(day ? [day] : []);
  return el('tr', {key: h.job, class: kind === 'bad' ? 'bad' : h.error ? 'warn' : null},
    cell(versionsLink(h.job), ' ', badge(word, kind), ' ', canaryBadge(h), h.idle && muted(' idle'),
      h.plan && small(`plan ${h.plan}, customer ${clip(h.customer || '')}`), h.pending && h.state === 'ready' && small('a new version is loading')),
    el('td', {title: h.dialect && `${h.dialect}; ${h.instances_why}`}, servingOf(h.job, serving).length > 1 ? spread(h.job, serving) : version(h.digest)),
    num(sum(t)), num(failedLink(t, {job: h.job}) || 0), num(day?.p95_ms ? roughly(day.median_ms) : ''), num(day?.p95_ms ? roughly(day.p95_ms) : ''),
    prose(h.error && el('div', {class: 'bad'}, h.state === 'ready' ? 'The new file was refused, and the old version is still in use: ' : '', h.error),
      !h.error && overview.problems.filter((p) => p.kind === 'handler' && p.job === h.job).map((p) => el('div', {class: 'bad'}, hostsOf(p), ': ', p.text)),
      h.last_error && el('div', {}, el('a', {href: '#/runs?end=failed&job=' + q(h.job)}, reasonOf(h.last_error)), ' ', muted(age(h.last_error_at), ' ago'))),
    el('td', {class: 'actions'}, steerJob(h.job)));
}

// refusalOf returns why this host cannot use the newest module of a job, if that is so.
const refusalOf = (job) => overview.handlers.find((h) => h.job === job)?.error;

// steerJob returns the button that resumes a job, or pauses it on all queues that can have it.
function steerJob(job) {
  const own = overview.queues.filter((s) => may('operate', s.queue, job));
  if (!own.length) return false;
  const paused = own.filter((s) => pausesOf(s.queue).some((p) => p.job === job));
  if (paused.length) return act('Resume', () => Promise.all(paused.map((s) => resume(s.queue, job))), 'strong');
  return act('Pause', async () => pause((await api('/v1/setup?limit=1')).queues.filter((s) => (!s.handler || s.handler === job) && may('operate', s.queue, job)).map((s) => s.queue), job));
}

async function handlersView(show, params) {
  const byJob = watchHistory(lastDay, {by: 'job'}, () => draw());
  const inPages = () => crowded() || params.size > 0;
  let page = null; // an overview with the selected handlers
  const load = paced(async () => { page = inPages() ? await api(pageAt('/v1/overview', params)) : null; }, 5000);
  const draw = () => {
    if (!overview.handlers.length) {
      return show(heading('Handlers'), empty('There are no handlers yet. Copy a module into the plug-in directory. For example, ', el('code', {}, 'resize.wasm'), ' will handle the job ', el('code', {}, 'resize'), '.'));
    }
    const trouble = (h) => (h.state !== 'ready' ? 0 : h.error ? 1 : 2);
    const listed = page || overview;
    const history = byJob(), days = new Map(history.items.map((p) => [p.job, p]));
    show(heading('Handlers', muted(history.failed || 'Runs on all hosts in the last 24 hours. Times are estimated to within 40 %.')), unanswered(history.silent), incomplete(history.missing),
      (inPages() || listed.total > 10) && finder('#/handlers', params, listed),
      table('Handlers', [['Handler'], ['Version', 'minor'], ['Runs', 'number'], ['Failed', 'number'], ['Median', 'number', 'Half of the runs took no longer. Estimated to within 40 %'], ['p95', 'number', '95 % of the runs took no longer. Estimated to within 40 %'], ['Latest failure'], ['']],
        listed.handlers.toSorted((a, b) => trouble(a) - trouble(b)).map((h) => handlerRow(h, days.get(h.job), listed.serving))));
  };
  const update = async () => { await load(); draw(); };
  await update();
  return update;
}

// --- Setup --------------------------------------------------------------------------------

async function setupView(show, _, params) {
  const s = await api(pageAt('/v1/setup', params));
  const yes = (b) => (b ? 'yes' : 'no');
  show(heading('Setup'), el('p', {class: 'muted'}, 'The effective settings, from ', el('code', {}, s.file || 'the defaults'), '.'),
    s.queues.length > 0 && table('Queues', [['Queue'], ['Concurrency', 'number', 'Most runs at the same time on this host'], ['Lease', 'number'], ['Handler'], ['Retry'], ['Exact counts', '', 'Are failures, delays and stalls counted exactly?'], ['Fenced', '', 'Does the broker refuse settlements from a host that has lost the message?'],
      ['Longest native delay', 'number', 'Longer delays take several steps'], ['Warnings']],
    s.queues.map((x) => el('tr', {class: x.findings.length ? 'warn' : null}, cell(el('strong', {}, x.queue), el('div', {class: 'muted'}, `${x.broker}, ${x.driver}`)), num(x.concurrency), num(length(x.lease_ms)),
      cell(x.handler || muted('by job')), cell(x.retry), cell(yes(x.caps.ExactCounts)), cell(yes(x.caps.Fenced)),
      num(x.caps.MaxDelay ? length(x.caps.MaxDelay / 1e6) : 'any'), prose(x.findings.map((f) => el('div', {class: 'warn'}, f))))), 'facts'),
    (s.next || params.size > 0) && finder('#/setup', params, s),
    s.handlers.length > 0 && table('Handlers', [['Handler'], ['Timeout', 'number'], ['Memory', 'number'], ['Concurrency', 'number'], ['Rate'], ['Instances'], ['Retry'], ['May']],
      s.handlers.map((h) => el('tr', {}, cell(el('strong', {}, h.job)), num(length(h.timeout_ms)), num(bytes(h.memory_bytes)), num(h.concurrency || 'its queue’s'), cell([h.rate || 'any', ...(h.limits || [])].join('; ')),
        cell(h.instances), cell(h.retry || muted('its queue’s')), cell(h.grants.length ? h.grants.join(', ') : muted('compute')))), 'facts'));
}

