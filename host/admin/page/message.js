// --- One message --------------------------------------------------------------------------

const stories = {succeeded: '', merged: 'It was merged: another message with the same key runs in its place.', cancelled: 'An operator cancelled it.', dead: 'It failed and became a dead letter.', rejected: 'Its handler rejected it, and the broker’s own policy applies.',
  gone: 'It failed. Its dead letter was replayed or dropped, or this broker cannot find it by its message.', waiting: 'It will run again.', unknown: 'No host knows this message. It may wait for its first run, or it ended so long ago that the ledgers have deleted it.'};
const endReasons = {erased: 'Its customer was erased.', gone: 'Its broker no longer has it, and no host knows how it has ended.'};

// callItem shows what a run asked, and what it was answered.
function callItem(c) {
  const kind = c.error || c.status >= 400 ? 'bad' : c.answered ? 'good' : 'warn';
  return fold([badge(c.error ? 'error' : String(c.code || c.status || (c.answered ? 'ok' : 'no answer')), kind), ' ', el('span', {class: 'mono'}, `${c.name} ${firstLine(c.target)}`)],
    c.request && [el('h3', {}, 'Asked'), pre(c.request)], el('h3', {}, 'Answered'), pre(c.error || c.answer || '(nothing)'));
}

const callList = (t) => el('div', {class: 'calls'}, t.calls.map(callItem), t.more > 0 && small(`and ${count(t.more)} more`),
  small(t.run ? ['Recorded on ', t.worker, '. To repeat it there: ', el('code', {}, command('guesthand replay', t.run))] : 'From the message’s journal.'));

// step shows a run, with its transcript if there is one. The log of the last run is open.
function step(r, transcript, isLast) {
  return el('li', {key: r.attempt + r.finished, class: verdict(r)[1]},
    el('div', {}, el('strong', {}, r.attempt ? `Attempt ${r.attempt}` : 'Before the first attempt', `: ${verdict(r)[0]}`), r.cause && r.cause !== 'returned' && ` (${r.cause})`,
      r.settlement === 'failed' && el('span', {class: 'bad'}, ', and the broker did not confirm its end'), skipNote(r) && ` (${skipNote(r)})`,
      r.settlement === 'fell-back' ? '. Its failure cost no attempt: the message went to the serving version.' : r.awaits ? [', asked for the signal ', el('code', {}, r.awaits), ` within ${length(r.delay_ms)}`] : r.delay_ms > 0 && `, asked to wait ${length(r.delay_ms)}`),
    el('div', {class: 'muted'}, when(r.finished), r.started && ', took ' + took(r), r.cpu_ms > 0 && ', computed for ' + length(r.cpu_ms), ', on ', r.worker, r.digest && [', version ', version(r.digest)]),
    transcript && callList(transcript), r.error && !r.awaits && pre(r.error), r.log && el('details', {open: isLast}, el('summary', {}, 'Log'), pre(r.log)),
    (r.result || r.result_base64) && fold('Result', pre(r.result || 'base64 ' + r.result_base64)));
}

// sentAt returns when a message was sent, if its id says so: ids that the host makes begin with the time.
const sentAt = (id) => (/^[0-9a-f]{8}-[0-9a-f]{4}-7/.test(id) ? parseInt(id.slice(0, 8) + id.slice(9, 13), 16) : 0);

// life shows the runs of a message, oldest first, with the times between them.
function life(id, runs, transcripts) {
  const items = [], left = new Map(transcripts.map((t) => [t.attempt, t]));
  let last = sentAt(id), died = false, fellBack = false;
  for (const r of runs) {
    const from = +new Date(r.started || r.finished), wait = from - last;
    if (died || last && wait > 0 && !fellBack) { // the clocks of hosts may disagree
      items.push(el('li', {key: 'before ' + r.attempt + r.finished}, muted(died ? `Replayed after ${length(wait)} as a dead letter` : `Waited ${length(wait)}`)));
    }
    fellBack = r.settlement === 'fell-back'; // the next run has the same attempt, and its transcript
    items.push(step(r, !fellBack && left.get(r.attempt), r === runs.at(-1)));
    if (!fellBack) left.delete(r.attempt);
    [last, died] = [+new Date(r.finished), r.settlement === 'dead'];
  }
  for (const t of left.values()) items.push(el('li', {}, el('strong', {}, `Attempt ${t.attempt}`), callList(t)));
  return items.length > 0 && el('ol', {key: 'life', class: 'timeline panel'}, items);
}

async function messageView(show, id, params) {
  let f, at, calls = {items: []}, relatives = new Map(), tree = null, signals = [];
  const trace = () => f.now || f.runs[0] || f.dead[0];
  const customer = () => f.now?.customer || f.runs.find((r) => r.customer)?.customer;
  const draw = () => show(heading(['Message ', el('span', {class: 'mono'}, id.replace(/^(.{24}).{2,}(.{48})$/su, '$1\u2026$2'))], copy('Copy id', id), copy('Copy link', location.href), f.now && steer(f.now, refresh)),
    el('p', {}, badge(f.state, kinds[f.state]), ' ', trace() && el('strong', {}, where(trace()), '. '), f.now ? waitText(f.now) : endReasons[f.reason] || stories[f.state === 'dead' && !f.dead.length ? 'gone' : f.state],
      f.runs[0]?.key && muted(' Key: ', f.runs[0].key),
      customer() && [' Customer: ', customerLink(customer(), '#/runs')]),
    progressOf(f.now), unanswered(f.silent || calls.silent), incomplete(f.missing), treePanel(tree), calls.failed && el('p', {class: 'warn'}, 'Cannot show its requests: ', calls.failed),
    el('div', {key: 'parts', class: 'figures'}, life(id, f.runs.toReversed(), calls.items),
      payloadPanel(f), f.dead.map((d) => el('section', {key: d.entry, class: 'panel'}, el('h2', {}, 'Dead letter'), letter(d, refresh)))),
    signals.length > 0 && [heading('Signals'), signalTable(signals)], relativesPanel(f, relatives, tree));
  const refresh = async () => {
    const runs = f?.runs.length;
    at = ended();
    f = await api(named('/v1/messages/{id}', 'id', id, {queue: params.get('queue')}));
    draw();
    tree = await treeOf(f).catch((err) => { note('Cannot read its tree: ' + err.message, 'bad'); return tree; });
    signals = await signalsOf(f).catch((err) => { note('Cannot read its signals: ' + err.message, 'bad'); return signals; });
    draw();
    relatives = await lookUpRelatives(f).catch((err) => { note('Cannot read the runs of related messages: ' + err.message, 'bad'); return relatives; });
    draw();
    if (!may('inspect') || !trace()?.job || runs === f.runs.length && f.state !== 'running') return;
    calls = await api(named('/v1/messages/{id}/calls', 'id', id, {queue: trace().queue, job: trace().job})).catch((err) => ({items: [], failed: err.message}));
    draw();
  };
  await refresh();
  const live = paced(refresh, 5000), final = () => ['succeeded', 'merged', 'cancelled', 'rejected'].includes(f.state) || f.dead.length > 0;
  // The ledger gets a run's details a moment after its result is known, and follow-up messages end even later.
  const justEnded = () => now() - new Date(f.runs[0]?.finished) < 5000;
  const relativesRun = () => tree?.ended === false || [...relatives.values()].some((r) => !['acked', 'dead', 'rejected'].includes(r?.settlement));
  return () => { if (f.now || justEnded() || ended() !== at && (!final() || relativesRun())) return live(); };
}
