// --- Cohorts ------------------------------------------------------------------------------

/**
 * Items of /v1/cohorts, and of the members of one.
 * @typedef {{id: string, name: string, state: string, queue: string, queues: string[], then: string, hold: boolean, total: number,
 *   waiting: number, succeeded: number, dead: number, cancelled: number, opened: string, deadline: string, ended?: string,
 *   closing_id?: string, reason?: string}} Cohort
 * @typedef {{number: number, state: keyof typeof kinds, id?: string, queue?: string, job?: string, result?: string, error?: string,
 *   summary?: string, reason?: string}} CohortMember
 */

/** @param {Cohort} c */
function cohortState(c) {
  if (c.state !== 'sealed') return badge(c.state, c.state === 'done' && !c.dead ? 'good' : 'warn');
  return [badge(c.state, c.waiting ? 'good' : 'bad'), muted(c.waiting ? ' waits for its members' : ' waits for its dead letters')];
}

/** @param {Cohort} c */
const cohortBar = (c) => [el('progress', {max: c.total || 1, value: c.total - c.waiting, 'aria-label': 'Ended members'}),
  ` ${count(c.total - c.waiting)} of ${count(c.total)} ended`];

/** @param {Cohort} c */
const cohortRow = (c) => el('tr', {key: c.id}, cell(el('a', {href: '#/cohorts/' + c.id}, clip(c.name || c.id))), cell(cohortState(c)),
  cell(cohortBar(c)), cell(c.dead > 0 && el('a', {class: 'bad', href: `#/cohorts/${c.id}?state=dead`}, `${count(c.dead)} dead`)), cell(when(c.opened)));

/** @param {CohortMember} m */
const memberRow = (m) => el('tr', {key: m.number}, num(m.number), cell(badge(m.state, kinds[m.state])), cell(clip(m.job || '')),
  cell(m.id && messageLink(m.id, m.queue)), prose(m.error ? m.summary || reasonOf(m.error) : firstLine(m.result || m.reason || '')));

/**
 * replayIn asks, and then replays the dead letters that a filter selects in some queues.
 * @param {string[]} queues
 * @param {{cohort: string} | {tree: string}} filter
 * @param {string} what names the dead letters in the question
 * @param {string} none is the note if there are none
 */
async function replayIn(queues, filter, what, none) {
  if (!await sure(`Replay ${what}?`, 'They will run again, with all their attempts.', 'Replay')) return;
  let total = 0;
  for (const queue of queues) {
    total += await api('/v1/batches', 'POST', {verb: 'replay', queue, ...filter})
      .then((batch) => batch.total, (err) => (err.code === 'not_found' ? 0 : Promise.reject(err)));
  }
  note(total ? `Replaying ${many(total, 'dead letter')}.` : none, '');
}

/** @param {Cohort} c */
const replayCohort = (c) => replayIn(c.queues, {cohort: c.id}, many(c.dead, 'dead member'), 'These members have no dead letters: they were rejected or dropped.');

/** @param {Cohort} c */
async function cancelCohort(c) {
  if (await sure('Cancel this cohort?', 'Waiting members will not run. Running ones go on.', 'Cancel it', 'danger')) {
    await api(`/v1/cohorts/${c.id}/cancel`, 'POST', undefined);
  }
}

/** @param {Cohort} c */
async function deleteCohort(c) {
  if (await sure('Delete this cohort?', 'Its counts and the results of its members are removed. Its dead letters stay.', 'Delete it', 'danger')) {
    await api('/v1/cohorts/' + c.id, 'DELETE', undefined);
    location.hash = '#/cohorts';
  }
}

/**
 * @param {string} id
 * @param {URLSearchParams} params
 */
async function cohortPage(id, params) {
  const state = params.get('state') || '';
  const here = '#/cohorts/' + q(id);
  /** @type {Cohort} */
  const c = await api('/v1/cohorts/' + q(id), 'GET', undefined);
  const {items, next} = await api(address(`/v1/cohorts/${c.id}/members`, {state, from: params.get('from'), limit: 50}), 'GET', undefined);
  const counts = Object.entries({'': c.total, waiting: c.waiting, succeeded: c.succeeded, dead: c.dead, cancelled: c.cancelled});
  return [
    heading('Cohort ' + clip(c.name || c.id), may('operate', c.queue) && [
      c.dead > 0 && act(`Replay ${count(c.dead)} dead`, () => replayCohort(c), 'strong'),
      (!c.ended || c.waiting > 0) && act('Cancel', () => cancelCohort(c), 'danger'),
      c.ended && act('Delete', () => deleteCohort(c), 'danger')]),
    el('dl', {}, fact('State', cohortState(c)), fact('Progress', cohortBar(c)), fact('Id', el('code', {}, c.id)), fact('Opened', when(c.opened)),
      fact(c.ended ? 'Ended' : 'Expires', when(c.ended || c.deadline)),
      c.then && fact('Then', c.then, ' ', c.closing_id && messageLink(c.closing_id, c.queue)),
      c.reason && fact('Then', 'nothing, because its customer was erased')),
    el('div', {class: 'switch row'}, counts.map(([word, n]) =>
      el('a', {href: address(here, {state: word}), 'aria-current': word === state && 'true'}, `${count(n)} ${word || 'in all'}`))),
    items.length ? table('Members', [['Number', 'number'], ['State'], ['Job'], ['Message'], ['Result or error']], items.map(memberRow), 'list')
      : empty('No such members.'),
    next && el('p', {}, link('Next', address(here, {state, from: next})))];
}

async function cohortList() {
  const {items} = await api('/v1/cohorts', 'GET', undefined);
  return [heading('Cohorts'), items.length ? table('Cohorts', [['Cohort'], ['State'], ['Progress'], ['Dead'], ['Opened']], items.map(cohortRow))
    : empty('A cohort counts messages that belong together. Start one with ', el('code', {}, 'guesthand send QUEUE JOB --lines FILE --then JOB'), '.')];
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} id
 * @param {URLSearchParams} params
 */
async function cohortsView(show, id, params) {
  const refresh = async () => show(await (id ? cohortPage(id, params) : cohortList()));
  await refresh();
  return paced(refresh, id ? 500 : 3000);
}

addView('cohorts', 'Cohorts', cohortsView);
