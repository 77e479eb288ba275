// --- Schedules ----------------------------------------------------------------------------

/**
 * An item of /v1/schedules.
 * @typedef {{schedule: string, times: string, queue: string, job: string, next?: string, last?: string, message?: string,
 *   outcome?: keyof typeof kinds, skipped?: number, error?: string, stored?: boolean, customer?: string, paused?: string, held?: string}} Schedule
 */

const schedulePath = (/** @type {string} */ name) => '/v1/schedules/' + q(name);

/**
 * @param {Schedule} s
 * @param {() => Promise<void>} refresh
 */
function scheduleRow(s, refresh) {
  const path = schedulePath(s.schedule);
  const verb = s.paused ? 'Resume' : 'Pause';
  const changes = s.stored && (may('send') || may('operate')) && [
    may('send') && may('inspect') && el('a', {class: 'button', href: '#/schedules/edit/' + q(s.schedule)}, 'Edit'),
    act(verb, () => api(`${path}/${verb.toLowerCase()}`, 'POST', undefined).then(refresh), ''),
    act('Remove', async () => {
      if (await sure(`Remove ${s.schedule}?`, 'It sends no more messages.', 'Remove', 'danger')) await api(path, 'DELETE', undefined).then(refresh);
    }, 'danger')];
  const run = may('operate') && act('Run now', async () => {
    if (!await sure(`Run ${s.schedule} now?`, `This sends one more message to ${where(s)}. The times of the schedule stay as they are.`, 'Run now')) return;
    const {id} = await api(path + '/run', 'POST', undefined);
    location.hash = address('#/runs/' + q(id), {queue: s.queue});
  }, '');
  return el('tr', {key: s.schedule, class: s.error ? 'bad' : null},
    cell(el('strong', {}, s.schedule), ' ', el('code', {class: 'muted'}, s.times)),
    cell(s.paused ? badge('paused', 'bad') : s.held ? el('span', {class: 'warn'}, 'held: ' + s.held)
      : s.next ? ['runs ', inTime(s.next), muted(', at ', when(s.next))] : muted('never runs again')), cell(where(s), s.customer && muted(' for ' + clip(s.customer))),
    prose(s.error ? el('span', {class: 'bad'}, s.error) : !s.last ? muted('has not run yet')
      : ['sent ', when(s.last), ' ', s.outcome && badge(s.outcome, kinds[s.outcome]), ' ', s.message && messageLink(s.message, s.queue),
        !!s.skipped && el('div', {class: 'warn'}, `${many(s.skipped, 'time')} skipped since, because that message had not ended`)]),
    el('td', {class: 'actions'}, run, changes));
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} name of the schedule to change, or empty for a new one
 */
async function scheduleForm(show, name) {
  const old = name ? (await api(schedulePath(name), 'GET', undefined)).definition : {};
  const bytes = Uint8Array.from(atob(old.payload_base64 || ''), (c) => c.charCodeAt(0));
  const payload = new TextDecoder().decode(bytes).replace(/\r\n?/g, '\n');
  const save = async (/** @type {SubmitEvent} */ e) => {
    e.preventDefault();
    const {schedule, ...f} = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (e.target))));
    const headers = headersIn(f.headers);
    if (!headers) return;
    const same = f.payload === payload && {payload: '', payload_base64: old.payload_base64}; // a form would change line ends and binary bytes
    try {
      const path = schedulePath(schedule.trim());
      if (!name && await api(path, 'GET', undefined).catch(() => null)) throw new Error('there is a schedule of that name already');
      const {upcoming, warnings = []} = await api(path, 'PUT', {...f, headers, ...same, skip_for: f.overlap === 'skip' ? old.skip_for : '',
        start: f.start || undefined, end: f.end || undefined}); // an older host refuses these keys
      note([upcoming.length ? `Saved. Its next times are ${upcoming.join(', ')}.` : 'Saved.', ...warnings].join(' '), warnings.length ? 'warn' : '');
      location.hash = '#/schedules';
    } catch (err) {
      note(/** @type {Error} */ (err).message, 'bad');
    }
  };
  /** @type {(key: string, label: string, values: string[]) => unknown} */
  const choice = (key, label, values) => el('label', {}, label, el('select', {name: key}, values.map((v) => el('option', {selected: v === old[key]}, v))));
  const text = (/** @type {string[]} */ [key, label]) => formInput(key, label, old[key] || '');
  show(heading(name ? 'Change a schedule' : 'New schedule'), el('form', {class: 'panel form', onsubmit: save},
    formInput('schedule', 'Name', name, {required: true, readonly: !!name}),
    [['cron', 'Cron expression, such as 0 6 * * 1-5'], ['timezone', 'Its time zone (optional)'], ['every', 'Or an interval, such as 10m'],
      ['start', 'Start, such as 2030-01-31 09:00 (optional)'], ['end', 'End (optional)']].map(text),
    choice('queue', 'Queue', overview.queues.map((/** @type {{queue: string}} */ s) => s.queue)), [['job', 'Job'], ['customer', 'Customer (optional)']].map(text),
    formArea('payload', 'Payload', payload, 5), formArea('headers', 'Headers, one in each line', Object.entries(old.headers || {}).flatMap(([key, values]) => values.map((/** @type {string} */ v) => `${key}: ${v}`)).join('\n'), 2),
    choice('missed', 'Missed times that get a message', ['last', 'all', 'none']), choice('overlap', 'While the last message runs', ['allow', 'skip']),
    el('button', {class: 'strong'}, 'Save')));
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} below
 * @param {URLSearchParams} params
 */
async function schedulesView(show, below, params) {
  if (below) return scheduleForm(show, below.replace(/^[^/]*\/?/, ''));
  const search = params.get('search') || '';
  const onchange = (/** @type {{target: HTMLInputElement}} */ e) => { location.hash = address('#/schedules', {search: e.target.value.trim()}); };
  /** @type {{items: Schedule[], more?: boolean}} */
  let all = {items: []};
  const draw = () => show(heading('Schedules', may('send') && el('a', {class: 'button strong', href: '#/schedules/new'}, 'New schedule')),
  el('div', {key: 'filters', class: 'filters'}, el('label', {}, 'Name, job or customer', el('input', {type: 'search', value: search, onchange}))),
  all.items.length ? table('Schedules', [['Schedule'], ['Next'], ['Job'], ['Last'], ['']], all.items.map((s) => scheduleRow(s, refresh))) : empty('There is no such schedule.'),
  all.more && el('p', {class: 'muted'}, 'More are not shown. ', el('code', {}, 'guesthand schedules'), ' lists all.'));
  const refresh = async () => {
    all = await api(address('/v1/schedules', {search, limit: page}), 'GET', undefined);
    draw();
  };
  await refresh();
  const live = paced(refresh);
  return () => { draw(); return live(); };
}

addView('schedules', 'Schedules', schedulesView);
