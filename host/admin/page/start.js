// Each view gets a function show, which draws it, and can call it at any time. If another view is open by then,
// show does nothing. A view returns a function that is called for each overview.

const view = $('main');

const views = {overview: overviewView, handlers: (show, arg, params) => (arg ? jobView(show, arg, params) : handlersView(show, params)), runs: (show, arg, params) => (arg ? messageView(show, arg, params) : runsView(show, params)), waiting: (show, arg, params) => (arg ? backlogView : waitingView)(show, arg, params), logs: logsView, dead: deadView, send: sendView, setup: setupView, ...featureViews};

let opened = 0; // the number of views opened so far
let drawn = ''; // the path of the view that is shown. If only its parameters change, it keeps focus and place.
const pathAndQuery = () => location.hash.slice(1).split(/\?(.*)/s);

async function route() {
  const mine = ++opened;
  const [path, query] = pathAndQuery();
  const show = (...nodes) => {
    if (mine !== opened) return;
    if (drawn !== path) view.replaceChildren(); // remove the previous view
    drawn = path;
    delete view.dataset.outdated;
    fill(view, nodes.flat(Infinity).filter(Boolean));
    document.title = (view.querySelector('h2') || {textContent: '...'}).textContent + ' · guesthand';
  };
  tick = null;
  view.dataset.outdated = ''; // its buttons belong to the previous address
  if ($('confirm').open) $('confirm').close('no');
  const [, word, rest] = path.match(/^\/([^/]*)\/?(.*)$/) || [];
  const name = Object.hasOwn(views, word) ? word : 'overview';
  for (const a of document.querySelectorAll('nav a')) {
    if (a.hash !== '#/' + name) a.removeAttribute('aria-current');
    else a.setAttribute('aria-current', 'page');
  }
  setTimeout(() => { if (drawn !== path) show(empty('Loading.')); }, 300);
  view.ariaBusy = 'true';
  await start;
  try {
    const update = await views[name](show, decodeURIComponent(rest || ''), new URLSearchParams(query || ''));
    if (mine === opened && update) tick = () => Promise.resolve(update()).catch((err) => note(err.message, 'bad'));
  } catch (err) {
    show(empty(el('p', {class: 'bad'}, err.message), act('Try again', route)));
  }
  if (mine === opened) view.ariaBusy = 'false';
}

addEventListener('hashchange', () => {
  if (pathAndQuery()[0] !== drawn) {
    scrollTo(0, 0);
    view.focus({preventScroll: true});
  }
  route();
});
$('skip').onclick = (e) => { e.preventDefault(); view.focus(); };
$('note-close').onclick = () => note('');
if (location.hash) route();
else start.then(() => { if (!location.hash) { history.replaceState(null, '', home()); route(); } });
follow();
