// --- Schedules ----------------------------------------------------------------------------

/**
 * An item of /v1/schedules.
 * @typedef {{schedule: string, times: string, queue: string, job: string, next?: string, last?: string, message?: string,
 *   outcome?: keyof typeof kinds, skipped?: number, error?: string}} Schedule
 */

/** @param {Schedule} s */
function scheduleRow(s) {
  const run = may('operate') && act('Run now', async () => {
    if (!await sure(`Run ${s.schedule} now?`, `This sends one more message to ${where(s)}. The times of the schedule stay as they are.`, 'Run now')) return;
    const {id} = await api(`/v1/schedules/${q(s.schedule)}/run`, 'POST', undefined);
    location.hash = address('#/runs/' + q(id), {queue: s.queue});
  }, '');
  return el('tr', {key: s.schedule, class: s.error ? 'bad' : null},
    cell(el('strong', {}, s.schedule), ' ', el('code', {class: 'muted'}, s.times)),
    cell(s.next ? ['runs ', inTime(s.next), muted(', at ', when(s.next))] : muted('never runs again')), cell(where(s)),
    prose(s.error ? el('span', {class: 'bad'}, s.error) : !s.last ? muted('has not run yet')
      : ['sent ', when(s.last), ' ', s.outcome && badge(s.outcome, kinds[s.outcome]), ' ', s.message && messageLink(s.message, s.queue),
        !!s.skipped && el('div', {class: 'warn'}, `${many(s.skipped, 'time')} skipped since, because that message had not ended`)]),
    el('td', {class: 'actions'}, run));
}

/** @param {(...nodes: unknown[]) => void} show */
async function schedulesView(show) {
  /** @type {Schedule[]} */
  let items = [];
  const draw = () => show(heading('Schedules'), items.length ? table('Schedules', [['Schedule'], ['Next'], ['Job'], ['Last'], ['']], items.map(scheduleRow))
    : empty('The configuration has no schedules. Add one with ', el('code', {}, '[schedules.NAME]'), '.'));
  const refresh = async () => {
    ({items} = await api('/v1/schedules', 'GET', undefined));
    draw();
  };
  await refresh();
  const live = paced(refresh);
  return () => { draw(); return live(); };
}

addView('schedules', 'Schedules', schedulesView);
