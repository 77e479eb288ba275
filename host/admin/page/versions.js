// --- Versions -----------------------------------------------------------------------------

/**
 * The answer of /v1/handlers/JOB/versions, and its parts.
 * @typedef {{number: number, digest: string, added: string, served?: string, token: string, label: string, runs: number, failures: number,
 *   earlier_labels?: string[], asleep_until?: string}} Version
 * @typedef {{id: string, version: number, against: number, state: string, percent: number, successes: number, failures: number,
 *   began: string, ended?: string, reason?: string, succeeded: number, failed: number, failed_both: number, message?: string, error?: string}} Canary
 * @typedef {{worker: string, state: string, why: string}} HostState
 * @typedef {{percent: number, cpu_ms: number, cause: string, place: string, remedy: string}} FirstUse
 * @typedef {{job: string, shared: boolean, serving: number, previous: number, versions: Version[], canary: Canary | null,
 *   hosts: HostState[], incomplete: string, plan?: string, customer?: string, secrets?: string[], first_use?: FirstUse}} Versions
 */

/**
 * Change asks the host to change the job, and shows the result. path follows that of the job.
 * @typedef {(path: string, method: string, body: object | undefined, done: (answer: {version: number, canary: string}) => string) => Promise<void>} Change
 */

/** @param {string} job */
const versionsLink = (job) => el('a', {href: '#/handlers/' + q(job)}, el('strong', {}, job));

/** @param {{canary_percent?: number}} handler */
const canaryBadge = (handler) => handler.canary_percent && badge(`canary ${handler.canary_percent} %`, 'warn');

/** @param {FirstUse} use */
const firstUseNote = (use) => el('p', {}, badge('Slow', 'warn'), ` ${use.percent} % of each run (${Math.round(use.cpu_ms)} ms) is first use, above all `,
  use.cause, use.place && [' at ', el('code', {}, use.place)], '. ', use.remedy);

/** @param {{job: string, canary_percent?: number}[]} handlers */
function canaryList(handlers) {
  const tried = handlers.filter((h) => h.canary_percent);
  return tried.length > 0 && [heading('Canaries'), el('p', {key: 'canaries', class: 'words panel'}, tried.map((h) => el('span', {}, versionsLink(h.job), ' ', canaryBadge(h))))];
}

/**
 * goal shows how far a canary is from one of its two ends. If most is 0, only a person ends it that way.
 * @param {string} name
 * @param {number} n
 * @param {number} most
 * @param {string} end
 */
const goal = (name, n, most, end) => fact(name, most > 0 && el('progress', {max: most, value: n, 'aria-label': name}),
  most > 0 ? `${count(n)} of ${count(most)}` : count(n), small(most > 0 ? `then it ${end}` : `it ${end} only by hand`));

/**
 * canaryFailure shows the last message that counts against a canary, unless the host hides it from the token.
 * @param {Canary} c
 */
const canaryFailure = (c) => c.message && c.message !== '[redacted]' && [el('p', {}, 'The last failure was message ', messageLink(c.message, ''), ':'), pre(c.error || '')];

/**
 * @param {string} job
 * @param {Canary} c
 * @param {Change} change
 */
function runningCanary(job, c, change) {
  const accept = async () => {
    if (!await sure(`Accept version ${c.version}?`, `It takes over all messages of ${job} from version ${c.against}.`, 'Accept')) return;
    await change('/canary/accept', 'POST', {id: c.id}, () => `Version ${c.version} takes over.`);
  };
  const reject = async () => {
    if (!await sure(`Reject version ${c.version}?`, `Version ${c.against} takes all messages of ${job} again.`, 'Reject', 'danger')) return;
    await change('/canary/reject', 'POST', {id: c.id}, () => 'The canary is rejected.');
  };
  return [heading('Canary', mayDeploy(job) && [act('Accept', accept, 'strong'), act('Reject', reject, 'danger')]),
    el('section', {key: c.id, class: 'panel'},
      el('p', {}, el('strong', {}, `Version ${c.version} gets ${c.percent} % of the messages`), ', since ', when(c.began), `. If it fails, version ${c.against} takes the message at once.`),
      el('dl', {class: 'columns'}, goal('Succeeded', c.succeeded, c.successes, 'takes over'), goal('Failed', c.failed, c.failures, 'is rolled back'),
        fact('Failed on both', count(c.failed_both), small('these do not count against it'))), canaryFailure(c))];
}

/** @param {Canary} c */
const endedCanary = (c) => [heading('The last canary'), el('section', {key: c.id, class: 'panel'},
  el('p', {}, badge(c.state, c.state === 'accepted' ? 'good' : 'bad'), ` Version ${c.version}, `, when(c.ended), `: ${c.reason}. `,
    muted(`${count(c.succeeded)} succeeded, ${count(c.failed)} failed, ${count(c.failed_both)} failed on both versions.`)), canaryFailure(c))];

/** @param {HostState[]} hosts */
function lateHosts(hosts) {
  const late = hosts.filter((h) => h.state !== 'ready');
  return late.length > 0 && [heading('Hosts that have not followed'), table('Hosts', [['Host'], ['State'], ['Reason']],
    late.map((h) => el('tr', {}, cell(h.worker), cell(badge(h.state.replace('-', ' '), h.state === 'refused' ? 'bad' : 'warn')), prose(h.why))))];
}

const otherHostsNote = 'Other hosts follow only with handlers = true under [store].';

/**
 * @param {Versions} all
 * @param {Version} v
 * @param {Change} change
 */
function versionRow(all, v, change) {
  const canary = all.canary?.state === 'running' ? all.canary.version : 0;
  const state = {[all.previous]: badge('previous', ''), [canary]: badge('canary', 'warn'), [all.serving]: badge('serving', 'good')}[v.number];
  const rollBack = async () => {
    const text = [`It takes over all messages of ${all.job}.`, !v.served && 'So far it has only been a canary.', canary && 'This ends the canary.', !all.shared && otherHostsNote];
    if (!await sure(`Roll back to version ${v.number}?`, text.filter(Boolean).join(' '), 'Roll back')) return;
    await change('/rollback', 'POST', {number: v.number}, () => `Version ${v.number} takes over.`);
  };
  return el('tr', {key: v.number}, cell(el('strong', {}, String(v.number)), ' ', state,
    v.asleep_until && small('durable messages may sleep on it until ', when(v.asleep_until))),
    cell(version(v.digest)), prose([v.label, ...v.earlier_labels || []].join(', ')),
    cell(v.token || muted('a file')), cell(when(v.added)), num(v.runs), num(v.failures),
    el('td', {class: 'actions'}, mayDeploy(all.job) && v.number !== all.serving && v.number !== canary && act('Roll back', rollBack, '')));
}

/**
 * @param {string} job
 * @param {Versions | null} all
 * @param {Change} change
 */
async function removeJob(job, all, change) {
  if (all?.plan) {
    const text = 'Its handler, versions, secrets and stored values are deleted permanently, and its messages have no handler.';
    if (await sure(`Remove ${job}?`, text, 'Remove', 'danger')) await change('', 'DELETE', undefined, () => `${job} is removed, with its secrets and values.`);
    return;
  }
  const yes = await sure(`Remove ${job}?`, `Its handler and its versions are deleted, and its messages have no handler. ${all?.shared ? '' : otherHostsNote}`, 'Remove', 'danger',
    [['', 'keep them'], ['true', 'delete them permanently']], '', 'Its stored values');
  if (yes) await change(address('', {values: yes.value}), 'DELETE', undefined, () => `${job} is removed` + (yes.value ? ', with its values.' : '.'));
}

/**
 * @param {string} job
 * @param {Change} change
 */
function deployForm(job, change) {
  const deploy = async () => {
    const form = /** @type {HTMLFormElement} */ ($('deploy'));
    if (!form.reportValidity()) return;
    const fields = new FormData(form);
    const canary = fields.get('canary');
    const body = new FormData();
    body.append('module', fields.get('module') ?? '');
    const share = canary ? `As a canary, it gets ${canary} % of the messages.` : 'It takes over all messages.';
    if (!await sure(`Deploy a new version of ${job}?`, `${share} It keeps the settings of the serving version.`, 'Deploy')) return;
    await change(address('/versions', {label: fields.get('label'), canary}), 'POST', body, (c) => `Version ${c.version} ${c.canary ? 'runs as a canary' : 'takes over'}.`);
    form.reset();
  };
  return [heading('Deploy a version'), el('form', {key: 'deploy', id: 'deploy', class: 'panel form'},
    el('label', {}, 'Module', el('input', {name: 'module', type: 'file', accept: '.wasm', required: true})),
    el('label', {}, 'Label (optional)', el('input', {name: 'label', maxlength: 200, autocomplete: 'off'})),
    el('label', {}, 'Share for a canary, in percent (optional)', el('input', {name: 'canary', type: 'number', min: 0.01, max: 100, step: 'any'})),
    act('Deploy', deploy, 'strong'))];
}

/**
 * @param {Versions} all
 * @param {Change} change
 */
const versionParts = (all, change) => [
  all.serving ? el('p', {class: 'muted'}, all.shared ? 'The store gives these versions to all hosts. The counts are those of all hosts.' : 'These are the versions and the counts of this host.')
    : empty('No version of this job serves. It was removed, or its module cannot be used.'),
  all.plan && el('dl', {key: 'owner', class: 'panel columns'}, fact('Plan', all.plan), fact('Customer', all.customer),
    fact('Secrets', all.secrets?.join(', ') || muted('none'))),
  all.incomplete && el('p', {class: 'warn'}, 'This may be incomplete or out of date: ', all.incomplete),
  all.canary?.state === 'running' && runningCanary(all.job, all.canary, change),
  all.versions.length > 0 && table('Versions', [['Version'], ['Digest'], ['Label'], ['Token'], ['Added'], ['Runs', 'number'], ['Failures', 'number'], ['']],
    all.versions.map((v) => versionRow(all, v, change))),
  lateHosts(all.hosts), all.canary && all.canary.state !== 'running' && endedCanary(all.canary)];

/**
 * versionsPart returns the functions that load and draw the versions of a job.
 * @param {string} job
 * @param {() => void} changed
 */
function versionsPart(job, changed) {
  const path = '/v1/handlers/' + q(job);
  let asked = 0;
  /** @type {Versions | null} */
  let all = null;
  /** @type {Change} */
  const change = async (rest, method, body, done) => {
    note(done(await api(path + rest, method, body)), '');
    await refresh();
  };
  const refresh = async () => {
    const mine = ++asked;
    const answer = await api(path + '/versions', 'GET', undefined).catch((err) => (err.code === 'not_found' ? null : Promise.reject(err)));
    if (mine !== asked) return; // this answer may be older than a change
    all = answer;
    changed();
  };
  const parts = () => [
    heading('Versions of ' + clip(job), mayDeploy(job) && Boolean(all?.serving || refusalOf(job)) && act('Remove', () => removeJob(job, all, change), 'danger')),
    all?.first_use && firstUseNote(all.first_use),
    all ? versionParts(all, change) : empty('This host has no versions of this job.'),
    mayDeploy(job) && all?.canary?.state !== 'running' && deployForm(job, change)];
  return {refresh, parts};
}
