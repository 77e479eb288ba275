// --- Customers, signals, and many messages at once ----------------------------------------

/**
 * An item of /v1/waiting.
 * @typedef {{id: string, queue: string, job: string, why: string, since: string, customer?: string, awaits?: string, ticket?: string, entry?: string}} Waiting
 * @typedef {Record<string, string | null | undefined>} Filter
 */

/**
 * reason returns the key in whys of what a message waits for.
 * @param {Waiting} w
 */
const reason = (w) => /** @type {keyof typeof whys} */ (w.awaits && w.why === 'delayed' ? 'signal' : w.why);

/**
 * exactly returns the parameters that tell a listed message from others with its id.
 * @param {Waiting} w
 */
const exactly = (w) => ({ticket: w.ticket, entry: w.entry, job: (w.ticket || w.entry) && w.job});

/**
 * progressOf shows how far a run says that it is.
 * @param {{progress?: {fraction: number | null, text: string}} | null} w
 */
const progressOf = (w) => w?.progress && el('div', {key: 'progress', style: 'white-space: normal; overflow-wrap: anywhere'},
  w.progress.fraction != null && [el('progress', {value: w.progress.fraction, 'aria-label': 'Progress'}), ` ${Math.round(100 * w.progress.fraction)}% `],
  w.progress.text);

/** @param {Waiting} w */
const whose = (w) => where(w) + (w.customer ? `, for ${clip(w.customer)}` : '');

/**
 * customerLink leads to a list with only one customer.
 * @param {string | undefined} customer
 * @param {string} list
 * @param {Filter} filter
 */
const customerLink = (customer, list, filter = {}) => customer && el('a', {href: address(list, {...filter, customer}), title: customer}, clip(customer));

/**
 * only says that a list leaves something out.
 * @param {string} which
 * @param {string} all the address of the whole list
 */
const only = (which, all) => el('p', {key: 'only'}, `Only those ${which}. `, el('a', {href: all}, 'Show all'));

/**
 * groupsOf puts items with the same key together. The largest group comes first.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => string} keyOf
 * @returns {[string, T[]][]}
 */
function groupsOf(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return [...groups].sort(([a, x], [b, y]) => y.length - x.length || a.localeCompare(b));
}

const shownGroups = 10;

/**
 * runsByCustomer counts the listed runs of each customer.
 * @param {{customer?: string, outcome: string}[]} rows
 * @param {Filter} filter
 */
function runsByCustomer(rows, filter) {
  const groups = groupsOf(rows.filter((r) => r.customer), (r) => r.customer || '');
  return el('p', {key: 'customers', class: 'words'}, muted(`Customers of these ${many(rows.length, 'run')}:`),
    groups.slice(0, shownGroups).map(([customer, runs]) => {
      const failed = runs.filter((r) => ['retry', 'retry-after', 'permanent', 'reject', 'stalled'].includes(r.outcome)).length;
      return el('span', {key: customer}, customerLink(customer, '#/runs', filter), ' ' + count(runs.length), failed > 0 && el('span', {class: 'bad'}, ` (${count(failed)} failed)`));
    }),
    groups.length > shownGroups && muted(`and ${count(groups.length - shownGroups)} more`));
}

/**
 * waitingGroups sums up messages by job, state and customer. It shows nothing if that would not be shorter than their list.
 * @param {Waiting[]} items
 * @param {Filter} filter
 * @param {() => Promise<void>} done
 */
function waitingGroups(items, filter, done) {
  const groups = groupsOf(items, (w) => JSON.stringify([w.queue, w.job, reason(w), w.customer]));
  if (groups.length === items.length) return null;
  const customers = items.some((w) => w.customer);
  const rows = groups.slice(0, shownGroups).map(([key, group]) => {
    const [w] = group, [word, kind, why] = whys[reason(w)];
    const these = address('#/waiting', {...filter, queue: w.queue, job: w.job, why: reason(w), customer: w.customer, nobody: customers && !w.customer && 'true'});
    const oldest = group.reduce((a, b) => (Date.parse(b.since) < Date.parse(a.since) ? b : a));
    return el('tr', {key}, el('td', {title: why}, badge(word, kind), ' ', el('a', {href: these}, many(group.length, 'message'))), cell(where(w)),
      customers && cell(customerLink(w.customer, '#/waiting', filter)), num(age(oldest.since)),
      el('td', {class: 'actions'}, cancelButton(group, (n) => `Cancel ${n}`, done)));
  });
  const heads = [['Group'], ['Job'], customers && ['Customer'], ['Longest wait', 'number'], ['']].filter(Boolean);
  return [table('Groups', heads, rows), groups.length > shownGroups && small(`and ${many(groups.length - shownGroups, 'smaller group')}`)];
}

/**
 * signalButton sends the signal that a message waits for.
 * @param {Waiting & {awaits: string}} w
 * @param {() => Promise<void>} done
 */
function signalButton(w, done) {
  // The host has taken a secret out of the name, or JSON has changed it. So another signal would be sent.
  if (w.awaits.includes('[secret.') || w.awaits.includes('\ufffd')) return null;
  return (may('operate', w.queue) || may('send', w.queue)) && act('Send signal', async () => {
    const yes = await sure(`Send the signal ${w.awaits}?`, `Every message in ${w.queue} that waits for it, or asks for it later, gets it. ` +
      `From a shell: ${command('guesthand signal', w.queue, w.awaits)}`, 'Send', 'strong', [], 'Payload (optional)');
    if (!yes) return;
    const {waited, not_woken: asleep = [], why} = await api(named(`/v1/queues/${q(w.queue)}/signals/{name}`, 'name', w.awaits), 'POST', yes.typed);
    if (asleep.length) note(`Sent, but ${many(asleep.length, 'message')} could not be woken, and will find it at the next check: ${why}`, 'warn');
    else note(waited.length ? `Sent to ${many(waited.length, 'waiting message')}.` : 'Sent. A message finds it when it next looks for it.', '');
    await done();
  }, '');
}

/**
 * cancelButton cancels exactly these messages, even if their list changes while it asks.
 * @param {Waiting[]} some
 * @param {(n: string) => string} label
 * @param {() => Promise<void>} done
 */
function cancelButton(some, label, done) {
  const all = some.filter((w) => w.why !== 'cancelled'), groups = groupsOf(all, whose);
  return all.length > 0 && (may('operate') || may('send')) && act(label(count(all.length)), async () => {
    const which = groups.slice(0, 3).map(([text, group]) => `${count(group.length)} of ${text}`).join('; ') + (groups.length > 3 ? '; and others' : '');
    if (!await sure(`Cancel ${many(all.length, 'message')}?`, `${which}. Those that are running are stopped. They do not run again and do not become dead letters. ` +
      'Keep this tab open until it is done.', 'Cancel the messages', 'danger')) return;
    await cancelAll(all);
    await done();
  }, 'danger');
}

/**
 * cancelAll cancels a few messages at a time, shows how far it is, and says how many it could not cancel.
 * @param {Waiting[]} all
 */
async function cancelAll(all) {
  const left = [...all], progress = el('span', {}, `Cancelling ${many(all.length, 'message')}`);
  const toast = el('p', {class: 'toast'}, progress, act('Stop', () => { left.length = 0; }, ''));
  let cancelled = 0, later = 0, failed = 0, error = '';
  const work = async () => {
    for (let w = left.shift(); w; w = left.shift()) {
      try {
        const {state} = await api(named(`/v1/queues/${q(w.queue)}/messages/{id}/cancel`, 'id', w.id, exactly(w)), 'POST', undefined);
        cancelled++;
        if (state !== 'cancelled') later++;
      } catch (err) {
        failed++;
        error ||= /** @type {Error} */ (err).message;
      }
      progress.textContent = `Cancelling: ${count(cancelled + failed)} of ${count(all.length)}`;
    }
  };
  $('cancelling')?.append(toast);
  await Promise.all([work(), work(), work()]); // a browser has six connections to a host, and the page needs some too
  toast.remove();
  note(`Cancelled ${count(cancelled)} of ${count(all.length)}.` + (later ? ` ${count(later)} will end at their next delivery, without a run.` : '') +
    (failed ? ` ${count(failed)} could not be cancelled. The first error: ${error}` : ''), failed ? 'bad' : '');
}
