// --- Usage --------------------------------------------------------------------------------

/**
 * The answer of /v1/usage.
 * @typedef {{runs: number, cpu_ms: number, outside_ms: number, host_starts_ms?: number}} UsageSum
 * @typedef {{since: string, until: string, items: (UsageSum & Record<string, string>)[], more?: number, total: UsageSum,
 *   silent?: string[], cut_short?: {host: string, after: string}[], unshared?: string[]}} Usage
 */

/** @param {number} ms */
const cpuSeconds = (ms) => (ms / 1000).toLocaleString('en', {minimumFractionDigits: 3, maximumFractionDigits: 3}) + ' s';

/** @param {Record<string, string>} item */
const erasedMark = (item) => item.erased && !item.customer?.endsWith(' (erased)') && ' (erased)';

/**
 * @param {Usage} u
 * @param {string[]} by
 */
function usageTable(u, by) {
  const heads = [...by.map((name) => [name[0].toUpperCase() + name.slice(1)]), ['Runs', 'number'], ['Processor time', 'number'],
    ['Outside runs', 'number minor', 'The part for starts, and for work between messages']];
  const hasStarts = Boolean(u.total.host_starts_ms);
  if (hasStarts) heads.push(['Host starts', 'number minor', 'Starts that a host has chosen; not part of the processor time']);
  return table('Usage', heads, u.items.map((item) => el('tr', {key: JSON.stringify([...by, 'life'].map((name) => item[name]))},
    by.map((name) => cell(item[name] ? el('span', {title: item[name]}, clip(item[name]), name === by.at(-1) && erasedMark(item)) : muted('none'))),
    num(item.runs), num(cpuSeconds(item.cpu_ms)), num(cpuSeconds(item.outside_ms)),
    hasStarts && num(cpuSeconds(item.host_starts_ms || 0)))));
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} _
 * @param {URLSearchParams} params
 */
async function usageView(show, _, params) {
  const filter = Object.fromEntries(['period', 'by', 'job', 'customer'].map((name) => [name, params.get(name) || '']));
  /** @param {string} name */
  const change = (name) => (/** @type {{target: HTMLInputElement}} */ e) => {
    location.hash = address('#/usage', {...filter, [name]: e.target.value.trim()});
  };
  /** @type {(name: string, label: string, choices: string[][]) => unknown} */
  const pick = (name, label, choices) => el('label', {}, label, el('select', {onchange: change(name)},
    choices.map(([value, text]) => el('option', {value, selected: value === filter[name]}, text))));
  /** @type {(name: string, label: string) => unknown} */
  const only = (name, label) => el('label', {}, label, el('input', {type: 'search', name, value: filter[name], onchange: change(name)}));
  const today = new Date(now());
  const months = Array.from({length: 12}, (__, i) => new Date(Date.UTC(today.getUTCFullYear(), today.getUTCMonth() - 1 - i)).toISOString().slice(0, 7));
  const by = filter.by || 'job,customer';
  const refresh = async () => {
    const period = filter.period.includes('-') ? {month: filter.period} : {since: filter.period};
    /** @type {Usage} */
    const u = await api(address('/v1/usage', {...period, by, job: filter.job, customer: filter.customer, top: page}), 'GET', undefined);
    show(heading('Usage'), el('div', {key: 'filters', class: 'filters'},
      pick('period', 'Period', [['', 'this month'], ['24h', 'last 24 hours'], ['7d', 'last 7 days'], ...months.map((m) => [m, m])]),
      pick('by', 'By', [['', 'job and customer'], ['job', 'job'], ['customer', 'customer'], ['day', 'day']]), only('job', 'Job'), only('customer', 'Customer')),
    unanswered(u.silent), u.unshared && el('p', {class: 'warn'}, `Other hosts at ${u.unshared.join(', ')} are missing, because they do not share a store.`),
    u.cut_short && fold(`${many(u.cut_short.length, 'host')} ended abruptly, so the last seconds may be missing`,
      u.cut_short.slice(-page).map((c) => el('div', {}, c.host, ', after ', when(c.after)))),
    el('p', {}, `${cpuSeconds(u.total.cpu_ms)} of processor time and ${many(u.total.runs, 'run')}, from `, when(u.since), ' until ', when(u.until), '.'),
    u.items.length ? usageTable(u, by.split(',')) : empty('Nothing has run in this period.'),
    u.more && el('p', {class: 'muted'}, `${count(u.more)} more are not shown. `, el('code', {}, 'guesthand usage'), ' lists all.'));
  };
  const live = paced(refresh, 60000);
  await live();
  return live;
}

addView('usage', 'Usage', usageView);
