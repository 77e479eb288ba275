// --- History ------------------------------------------------------------------------------

const minute = 60000, hour = 60 * minute;

// Each span has so many slots of one step, and a label at every so many slots.
const spans = {
  minutes: {name: '15 minutes', step: minute, slots: 15, every: 5},
  hours: {name: '2 hours', step: minute, slots: 120, every: 30},
  day: {name: 'Day', step: minute, slots: 1440, every: 360},
  month: {name: 'Month', step: hour, slots: 744, every: 168},
};
const lastDay = {step: hour, slots: 24};

// watchHistory returns a function that returns the latest history of a span. It asks again after new runs, and calls
// changed when there is an answer.
function watchHistory(span, params, changed) {
  const begin = () => (Math.floor(now() / span.step) - span.slots + 1) * span.step;
  let h = {items: [], versions: [], from: begin(), loading: true}, at;
  const load = paced(async () => {
    const from = begin();
    at = ended();
    const path = address('/v1/history', {...params, step: span.step === hour ? 'hour' : 'minute', since: new Date(from).toISOString()});
    h = {from, ...await api(path).catch((err) => ({items: [], versions: [], failed: err.message}))};
    changed();
  }, minute);
  return () => {
    if (at !== ended() || h.from !== begin() || h.failed || h.silent) load();
    return h;
  };
}

// slotOf returns the slot of a time. The clock of another host may be ahead.
const slotOf = (t, from, span) => Math.min(span.slots - 1, Math.floor((new Date(t) - from) / span.step));

const results = {bad: 'dead or rejected', warn: 'retried', plain: 'other', good: 'succeeded'};

// tally counts the runs of some periods by what became of their messages.
function tally(periods) {
  const t = {bad: 0, warn: 0, plain: 0, good: 0};
  for (const {outcomes, dead} of periods) {
    const n = (...words) => sum(words.map((w) => outcomes[w] || 0));
    const bad = Math.min(sum(outcomes) - n('success'), dead + n('reject'));
    const warn = Math.max(0, n('retry', 'retry-after', 'permanent', 'reject', 'stalled') - bad);
    t.bad += bad;
    t.warn += warn;
    t.good += n('success');
    t.plain += sum(outcomes) - n('success') - bad - warn;
  }
  return t;
}

// inSlots returns the periods of each slot.
function inSlots(periods, from, span) {
  const slots = Array.from({length: span.slots}, () => []);
  for (const p of periods) slots[slotOf(p.time, from, span)]?.push(p);
  return slots;
}

// bars draws a bar for each slot. Its parts are on top of each other, and have their names as their class.
function bars(slots, most) {
  const base = slots.map(() => 0), width = slots.length > 200 ? 1 : 0.8;
  return el('svg', {class: width === 1 ? 'bars dense' : 'bars', viewBox: `0 0 ${slots.length} 100`, preserveAspectRatio: 'none', 'aria-hidden': 'true'},
    Object.keys(slots[0]).map((kind) => el('path', {class: kind, d: slots.map((s, i) => {
      if (!s[kind]) return '';
      const h = Math.max(1.5, 100 * s[kind] / most);
      base[i] += h;
      return `M${i} ${(100 - base[i]).toFixed(1)}h${width}v${h.toFixed(1)}h-${width}z`;
    }).join('')})).reverse());
}

// ceiling returns a round value for the top of a picture. A few higher bars are cut off, so that the others stay visible.
function ceiling(slots) {
  const all = slots.map(sum).filter(Boolean).sort((a, b) => a - b);
  const most = Math.max(2, Math.min(all.at(-1) || 0, 4 * all[Math.floor(all.length * 0.98)] || 0));
  const unit = 10 ** Math.floor(Math.log10(most));
  return unit * [1, 2, 4, 6, 8, 10].find((n) => n * unit >= most);
}

// axis labels round times of a span.
function axis(from, span) {
  const shift = utc ? 0 : new Date(from).getTimezoneOffset() * minute, every = span.every * span.step, labels = [];
  for (let t = Math.ceil((from - shift) / every) * every + shift; t < from + span.slots * span.step; t += every) {
    labels.push(el('span', {style: `left:${100 * (t - from) / span.step / span.slots}%`},
      span.step === hour ? dayAndTime.format(t).split(' ', 2).join(' ').replace(',', '') : timeOfDay.format(t).slice(0, 5)));
  }
  return el('div', {class: 'axis', 'aria-hidden': 'true'}, labels);
}

// historyPart returns a function that draws the runs by result, and their times, for the job and span of the address.
// On the page of a job, only is that job.
function historyPart(params, changed, only) {
  const job = only || params.get('job'), chosen = Object.hasOwn(spans, params.get('span')) ? params.get('span') : '';
  let name = chosen || 'hours', span = spans[name];
  const latest = watchHistory(span, {job}, changed), unit = span.step === hour ? 'hour' : 'minute';
  const left = (slot) => `left:${100 * (slot + 0.4) / span.slots}%`;
  let at = -1; // the slot to read
  const read = (slot) => { if (slot !== at) { at = slot; changed(); } };
  const point = (e) => read(Math.max(0, Math.min(span.slots - 1, Math.floor(span.slots * e.offsetX / e.target.clientWidth))));

  // fitted narrows the default span to its last minutes while a new host has nothing older to show.
  const fitted = (h) => {
    const from = h.from + (spans.hours.slots - spans.minutes.slots) * minute;
    const isNew = now() - new Date(overview.started) < 2 * hour && h.items.every((p) => new Date(p.time) >= from);
    if (isNew !== (name === 'minutes')) at = -1;
    name = isNew ? 'minutes' : 'hours';
    span = spans[name];
    return isNew ? {...h, from, versions: h.versions.filter((v) => new Date(v.loaded) >= from)} : h;
  };
  const figure = (h, title, slots, text, legend) => {
    const most = ceiling(slots), marks = new Set(h.versions.map((v) => slotOf(v.loaded, h.from, span)));
    return el('figure', {}, el('figcaption', {}, el('strong', {}, title), Object.entries(legend).map(([kind, word]) => el('span', {}, el('i', {class: kind}), word))),
      el('div', {class: 'plot'}, el('span', {}, text(most)), el('span', {}, text(most / 2)), bars(slots, most),
        el('input', {type: 'range', min: 0, max: span.slots - 1, value: at < 0 ? span.slots - 1 : at, 'aria-label': `${title}: the ${unit} to read`,
          oninput: (e) => read(+e.target.value), onpointermove: point}),
        [...marks].map((slot) => el('i', {class: 'mark', style: left(slot - 0.6)})), at >= 0 && el('i', {style: left(at)})),
      axis(h.from, span));
  };
  const reading = (h, periods) => {
    const [since, before] = [at, at + 1].map((slot) => new Date(h.from + slot * span.step).toISOString());
    const ends = Object.entries(tally(periods)).filter(([, n]) => n).reverse().map(([kind, n]) => `${count(n)} ${results[kind]}`), [p] = periods;
    return [el('strong', {}, when(since)), ' ', !p ? 'No runs.' : [ends.join(', '), p.p95_ms > 0 && `. Median ${roughly(p.median_ms)}, p95 ${roughly(p.p95_ms)} (estimated to within 40 %)`, '. ',
      el('a', {href: address('#/runs', {job, since, before})}, 'Show runs')]];
  };
  const pictures = (h) => {
    const slots = inSlots(h.items, h.from, span), here = h.versions.filter((v) => slotOf(v.loaded, h.from, span) === at), versions = here.length ? here : h.versions;
    return [el('div', {class: 'figures'}, figure(h, `Runs per ${unit}`, slots.map(tally), count, results),
      figure(h, 'Run time, estimated', slots.map(([p]) => ({median: p?.median_ms || 0, p95: p ? p.p95_ms - p.median_ms : 0})), length, {median: 'median', p95: 'p95'})),
    el('p', {'aria-live': 'polite'}, at < 0 ? muted(`Point at a picture, or use the arrow keys there, to read one ${unit}.`) : reading(h, slots[at])),
    versions.length > 0 && el('p', {class: 'versions muted'}, el('span', {}, 'New versions'), versions.slice(-3).reverse().map((v) => el('span', {}, when(v.loaded), ` ${v.job} `, version(v.digest))),
      versions.length > 3 && `and ${count(versions.length - 3)} more`), unanswered(h.silent), incomplete(h.missing)];
  };
  return () => {
    const h = chosen ? latest() : fitted(latest());
    const onchange = (e) => { location.hash = address('#/overview', {span: chosen, job: e.target.value.trim()}); };
    return [heading('History',
      only ? null : crowded() ? jobField(job, onchange) : el('select', {'aria-label': 'Job', onchange},
        el('option', {value: ''}, 'All jobs'), overview.handlers.map((x) => el('option', {selected: x.job === job}, x.job))),
      el('div', {class: 'switch'}, Object.entries(spans).map(([key, s]) => el('a', {href: only ? address('#/handlers/' + q(job), {span: key}) : address('#/overview', {span: key, job}), 'aria-current': key === name && 'true'}, s.name)))),
    el('div', {key: 'history', class: 'panel'}, h.failed ? muted(h.failed) : pictures(h))];
  };
}
