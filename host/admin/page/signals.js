// --- Signals that were sent -----------------------------------------------------------------

/**
 * An item of /v1/queues/Q/signals.
 * @typedef {{at: string, name: string, sender: string, client?: string, waiting: number, waited: string[], message?: KeptMessage}} SignalTrace
 */

/** @param {SignalTrace[]} all */
const signalTable = (all) => table('Signals', [['Sent'], ['Signal'], ['Sender'], ['Waiting'], ['Payload']], all.map((s) =>
  el('tr', {}, cell(when(s.at)), cell(el('code', {title: s.name}, clip(s.name))), cell(s.sender, s.client && muted(' ', s.client)),
    cell(s.waiting ? [messageLink(s.waited[0], ''), s.waiting > 1 && ` and ${count(s.waiting - 1)} more`] : badge('no message', 'warn')),
    prose(firstLine(s.message?.payload || '')))), 'list');

/**
 * signalsOf returns the signals for which a message has waited.
 * @param {Story} f
 * @returns {Promise<SignalTrace[]>}
 */
async function signalsOf(f) {
  const run = f.runs.find((r) => r.awaits);
  if (!run || !may('read', run.queue)) return [];
  return (await api(address(`/v1/queues/${q(run.queue)}/signals`, {id: f.id}), 'GET', undefined)).items;
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} _
 * @param {URLSearchParams} params
 */
async function signalsView(show, _, params) {
  /** @type {string[]} */
  const queues = overview.queues.map((/** @type {{queue: string}} */ s) => s.queue).filter((/** @type {string} */ name) => may('read', name));
  const filter = {queue: params.get('queue') || queues[0], search: params.get('search') || ''};
  if (!filter.queue) return show(heading('Signals'), empty('Signals need a token for a whole queue.'));
  const chosen = (/** @type {string} */ name) => (/** @type {{target: HTMLInputElement}} */ e) => {
    location.hash = address('#/signals', {...filter, [name]: e.target.value.trim()});
  };
  const refresh = async () => {
    const {items} = await api(address(`/v1/queues/${q(filter.queue)}/signals`, {search: filter.search}), 'GET', undefined);
    show(heading('Signals'), el('div', {key: 'filters', class: 'filters'},
      el('label', {}, 'Queue', el('select', {onchange: chosen('queue')}, queues.map((value) => el('option', {value, selected: value === filter.queue}, value)))),
      el('label', {}, 'Search', el('input', {type: 'search', placeholder: 'name or sender, then Enter', value: filter.search, onchange: chosen('search')}))),
    items.length ? signalTable(items) : empty('No such signal is among the last 10,000 of 30 days.'));
  };
  await refresh();
  return paced(refresh);
}

featureViews.signals = signalsView;
