// --- Dead letters -------------------------------------------------------------------------

// letter shows a dead letter with its buttons. They call done after the action.
function letter(d, done) {
  const path = (rest) => named(`/v1/queues/${q(d.queue)}/dead/{id}${rest}`, 'id', d.entry);
  return [
    el('dl', {}, fact('Reason', d.reason), fact('Job', d.job || muted('none')), fact('Died', when(d.died), known(d.enqueued) && muted(`, enqueued ${age(d.enqueued)} ago`)),
      fact('Attempts', count(d.attempt), muted([['failure', d.failures], ['delay', d.delays], ['stall', d.stalls], ['interruption', d.interruptions], ['replay', d.replays]]
        .map(([word, n]) => n > 0 && `, ${many(n, word)}`))),
      fact('Ran on', d.worker, d.digest && [', version ', version(d.digest)])),
    el('h3', {}, 'Payload'), may('inspect') ? pre(payloadText(d)) : el('p', {}, muted('Only the roles inspect and operate see it.')),
    may('inspect') && fold('Headers', pre(headersText(d))),
    d.errors.at(-1)?.log && fold('Log of the last attempt', pre(d.errors.at(-1).log)),
    d.errors.length > 1 && fold(`All ${d.errors.length} errors`, d.errors.map((e) => pre(`attempt ${e.attempt}: ${e.text}`))),
    may('operate') && el('p', {class: 'actions'},
      act('Replay', async () => { await api(path('/replay'), 'POST'); note('Replayed. It will run again, with all its attempts.'); await done(); }, 'strong'),
      may('send', d.queue, d.job) && link('Send a copy', `#/send/${q(d.queue)}/${q(d.entry)}`), d.payload && copy('Copy payload', d.payload),
      act('Drop', async () => {
        if (!await sure(`Drop the dead letter of ${d.id}?`, 'Its message is deleted permanently.', 'Drop', 'danger')) return;
        await api(path(''), 'DELETE');
        note('Dropped.');
        await done();
      }, 'danger'))];
}

// causesView lists the causes of the dead letters of all queues.
function causesView(show) {
  const draw = () => show(heading('Dead letters by cause', overview.queues.map((s) => s.dead > 0 && link(may('read', s.queue) ? `All ${count(s.dead)} of ${s.queue}` : `Yours in ${s.queue}`, '#/dead/' + q(s.queue)))),
    overview.queues.map((s) => s.error && el('p', {class: 'bad'}, `Cannot count the dead letters of ${s.queue}: ${s.error}`)),
    causeTable(overview.problems.filter((p) => p.kind === 'dead')) || !overview.queues.some((s) => s.error) && empty('There are no dead letters.'),
    (overview.problem_count > overview.problems.length || overview.problems.some((p) => p.kind === 'customers')) &&
      el('p', {class: 'muted'}, 'These are the most frequent causes. To list all: ', el('code', {}, 'guesthand dead list --by-cause')),
    batchList(overview.batches));
  draw();
  return draw;
}

async function deadView(show, queue, params) {
  if (!queue) return causesView(show);
  const stands = (name) => overview.queues.find((x) => x.queue === name) || {dead: 0};
  const base = `/v1/queues/${q(queue)}/dead`, cause = params.get('cause') || '', customer = params.get('customer') || '', job = params.get('job') || '';
  const some = cause || customer || job || !may('read', queue); // the queue's count then includes other letters
  const sampled = !(await api('/v1/setup?limit=1')).queues.find((x) => x.queue === queue)?.caps.BrowseDead;
  const chosen = new Set();
  let open = params.get('open'), rows = [], more = false, at = 0, asked = 0, counted = 0, problem = null;

  const causeNow = () => cause && overview.problems.find((p) => p.id === cause);
  const load = (after = causeNow()?.after || '') => api(`${base}?` + new URLSearchParams({limit: page, after, cause, customer, job}))
    .then((a) => ({...a, items: a.items.map((d) => ({...d, summary: a.summaries?.[d.entry]}))}));
  const refresh = async () => {
    [at, asked, counted] = [stands(queue).dead, Date.now(), +new Date(overview.now)];
    [rows, more, problem] = await load().then((a) => [a.items, Boolean(a.more), null], (err) => [[], false, err]);
    // The letter of an address may be far down in the list, or gone.
    if (open && more && !rows.some((d) => d.entry === open)) rows.unshift(...await api(`${base}/${q(open)}`).then((a) => a.items, () => []));
    for (const entry of chosen) if (!rows.some((d) => d.entry === entry)) chosen.delete(entry);
    draw();
  };

  const unfold = (entry) => {
    open = entry;
    if (location.hash.startsWith('#/dead/')) history.replaceState(null, '', address('#/dead/' + q(queue), {cause, customer, job, open}));
    draw();
  };
  const row = (d) => el('tr', {key: d.entry, class: open === d.entry ? 'open' : null},
    cell(mayChangeLetters(queue) && el('input', {type: 'checkbox', 'aria-label': 'choose ' + d.id, checked: chosen.has(d.entry), onchange: (e) => { if (e.target.checked) chosen.add(d.entry); else chosen.delete(d.entry); draw(); }})),
    cell(when(d.died)), cell(clip(d.job)), prose(el('button', {type: 'button', class: 'unfold', 'aria-expanded': String(open === d.entry), onclick: () => unfold(open === d.entry ? null : d.entry)}, d.summary || reasonOf(d.reason) || 'no reason')),
    num(d.attempt), cell(messageLink(d.id, queue)));
  const detail = (d) => el('tr', {key: 'open ' + d.entry, class: 'detail'}, el('td', {colspan: 6}, letter(d, () => { unfold(null); return refresh(); })));
  const bar = () => {
    const known = causeNow();
    const total = !known ? rows.length : customer ? (known.customers.find((c) => c.name === customer) || {count: rows.length}).count : known.count;
    const [which, n, these] = chosen.size ? [`${count(chosen.size)} chosen`, chosen.size, {queue, entries: [...chosen]}]
      : some ? [`these ${count(total)}`, total, {queue, cause, customer, job, limit: total, after: known?.after}] : ['all', Math.max(at, rows.length), {queue}];
    const last = known ? known.last : rows.reduce((t, d) => Math.max(t, new Date(d.died)), counted);
    return el('div', {key: 'bar', class: 'slot'},
      mayChangeLetters(queue) && act(`Replay ${which}`, async () => {
        if (chosen.size || await sure(`Replay ${many(n, 'dead letter')} of ${queue}?`, 'They will run again, with all their attempts. Fix the cause of the failures first, or try one.', 'Replay')) await replayAll(these);
      }),
      mayChangeLetters(queue) && act(`Drop ${which}`, () => dropAll(these, n, last), 'danger'),
      stands(queue).dead === at ? muted(more && !some ? `Oldest first, showing ${count(rows.length)} of ${count(at)}.` : 'Oldest first.') : act(`Reload: there are now ${count(stands(queue).dead)}`, refresh));
  };
  const all = () => el('input', {type: 'checkbox', 'aria-label': 'choose all shown dead letters', checked: rows.length > 0 && rows.every((d) => chosen.has(d.entry)),
    onchange: (e) => { for (const d of rows) if (e.target.checked) chosen.add(d.entry); else chosen.delete(d.entry); draw(); }});
  const draw = () => show(
    heading('Dead letters', el('select', {'aria-label': 'Queue', onchange: (e) => { location.hash = '#/dead/' + q(e.target.value); }},
      overview.queues.map((x) => el('option', {value: x.queue, selected: x.queue === queue}, x.queue + (x.dead ? ` (${count(x.dead)})` : ''))))),
    (cause || customer || job) && el('p', {}, `Only those ${[cause && 'with one cause', job && `of the job ${job}`, customer && `of ${customer}`].filter(Boolean).join(' and ')}. `, el('a', {href: '#/dead/' + q(queue)}, 'Show all')),
    cause && !customer ? problemList(overview.problems.filter((p) => p.id === cause).map(causeItem))
      : overview.batches.filter((b) => b.queue === queue).slice(0, 1).map((b) => el('p', {role: 'status'}, muted(when(b.begins)), ' ', batchText(b))),
    rows.length ? [bar(), table('Dead letters', [[mayChangeLetters(queue) ? all() : ''], ['Died'], ['Job'], ['Reason'], ['Attempts', 'number minor'], ['Message']], rows.flatMap((d) => (open === d.entry ? [row(d), detail(d)] : [row(d)])), 'list')]
      : empty(problem ? [el('p', {class: 'bad'}, problem.message), act('Try again', refresh)] : `No ${some ? 'such ' : ''}dead letters in ${queue}.`),
    more && el('p', {}, act('More', async () => {
      const answer = await load(rows[rows.length - 1].entry), next = answer.items;
      rows = rows.filter((d) => !next.some((n) => n.entry === d.entry)).concat(next);
      more = Boolean(answer.more);
      draw();
    })),
    sampled && el('p', {class: 'muted'}, 'This broker cannot list its dead letters. This is a sample, and reading it hides these dead letters from other readers for a moment.'));
  await refresh();
  // The overview may be a little behind the list. If the count changes within 5 seconds, or a batch has ended, the user
  // probably caused it, so reload. Otherwise only offer to reload, because the user may be choosing entries.
  const lastBatch = () => overview.batches.find((b) => b.queue === queue && b.state === 'ended')?.id, live = paced(refresh, minute);
  let batch = lastBatch();
  return () => {
    draw();
    if (batch !== lastBatch()) {
      batch = lastBatch();
      return refresh();
    }
    if (stands(queue).dead !== at && !problem && (!rows.length || Date.now() - asked < 5000)) return live();
  };
}
