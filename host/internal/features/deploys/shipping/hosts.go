package shipping

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// State says how far a host has come with the latest change of a job.
type State string

// The states.
const (
	Ready   State = "ready"   // it serves what the record says
	Loading State = "loading" // it has not seen the change yet, loads a version, or waits for the last runs of a removed job
	Refused State = "refused" // it cannot load the version or the canary, and serves what it had
	LeftOut State = "left-out"
)

// HostState is the state of one host.
type HostState struct {
	Worker string `json:"worker"`
	State  State  `json:"state"`
	Why    string `json:"why"` // "" if it is ready, or loads without trouble
}

// Peer is what a host announces for deploys. The zero value, apart from the name, is a host that is too old for them.
type Peer struct {
	Name string `json:"-"`
	ID   string `json:"id"`
	// Proof is "" without [store] handlers. Otherwise it shows which key the host has, without revealing that key.
	Proof string `json:"deploys,omitempty"`
	// Keys has such a proof for the key and then for each old key, with spaces between them. It is also set without [store] handlers.
	Keys string `json:"keys,omitempty"`
	// Answers is true if the host keeps a canary's secrets apart, and reports on a canary for as long as that runs.
	Answers bool `json:"answers_for_canaries,omitempty"`
}

// Peer returns what this host announces.
func (s *Shipper) Peer() Peer {
	p := Peer{Name: s.hosts.name, ID: s.hosts.id, Answers: true}
	var proofs []string
	for _, key := range s.hosts.keys {
		proofs = append(proofs, key.Proof(p.ID))
	}
	p.Keys = strings.Join(proofs, " ")
	if s.store != nil {
		p.Proof = proofs[0]
	}
	return p
}

// proofs returns a proof for each key that the host is known to have. The first key writes.
func (p Peer) proofs() []string { return strings.Fields(cmp.Or(p.Keys, p.Proof)) }

// Reads reports whether the host is known to have a key.
func (p Peer) Reads(key seal.Key) bool { return slices.Contains(p.proofs(), key.Proof(p.ID)) }

// WritesWith returns the index of the host's own key among some keys, or -1.
func (p Peer) WritesWith(keys seal.Keys) int {
	return slices.IndexFunc(keys, func(key seal.Key) bool { return slices.Index(p.proofs(), key.Proof(p.ID)) == 0 })
}

// reporter tells the other hosts how far this one has come with each job, and reads what they tell.
type reporter struct {
	id, name string
	keys     seal.Keys
	peers    func(context.Context) ([]Peer, error)
	store    *store
	records  *records
	jobs     *following
	last     lastReport
}

// lastReport is the latest report that this host has stored. A store that has gone back to a backup loses the latest data first, so
// it has all other reports while it has this one. Only the watcher uses it.
type lastReport struct {
	key, text       []byte
	stored, checked time.Time
	// inDoubt is true if the last check has failed. A later report must not take this one's place then, or it would hide a loss.
	inDoubt bool
}

// isShown reports whether other hosts may still read the report.
func (l *lastReport) isShown() bool { return time.Since(l.stored) < reportsShown }

// understands reports whether this host and another can each read what the other writes.
func (rp *reporter) understands(p Peer) bool {
	return p.Reads(rp.keys[0]) && p.WritesWith(rp.keys) >= 0
}

// checkKeys refuses to replace a record that this host cannot authenticate while a host with another key lives. The two hosts
// would write their records over each other without end.
func (rp *reporter) checkKeys(ctx context.Context, job string) error {
	if !slices.ContainsFunc(rp.store.catalog.Troubles(), func(t catalog.Trouble) bool { return t.Job == job && !t.Repaired }) {
		return nil
	}
	host, err := rp.hostWithOtherKey(ctx)
	if host != "" {
		return fail(ErrConflict, "this host cannot use the store's record of %s, and host %s has another [store] key; "+
			"give all hosts the same key first", job, host)
	}
	return err
}

// hostWithOtherKey returns a living host that takes deploys and does not understand this one, or "".
func (rp *reporter) hostWithOtherKey(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	peers, err := rp.peers(ctx)
	for _, p := range peers {
		if p.Proof != "" && !rp.understands(p) {
			return p.Name, nil
		}
	}
	return "", err
}

// otherKeyLives implements catalog.Options.OtherKeyLives.
func (rp *reporter) otherKeyLives(ctx context.Context) bool {
	host, err := rp.hostWithOtherKey(ctx)
	return host != "" || err != nil
}

const (
	// reportLife is how long the store keeps a report. Each has a key of its own, so no value grows with a host's handlers.
	reportLife = time.Hour
	// reportsShown is how long after a change the reports are read. It is shorter, because clocks differ.
	reportsShown = 45 * time.Minute
	// reportAgain is how often a host repeats its report during a canary, which may outlast a report, or the store's data.
	reportAgain = 30 * time.Second
	// checkReports is how often a host looks whether the store still has its reports.
	checkReports = 2 * time.Second
)

// report is what a host tells the others about one job.
type report struct {
	Revision int64  `json:"revision"`
	State    State  `json:"state"`
	Why      string `json:"why,omitempty"`
}

func reportKey(host, job string) string { return "report." + host + "." + record.Key(job) }

// reportOf returns this host's state.
func (rp *reporter) reportOf(name string, j job) report {
	r := report{Revision: j.record.Revision, State: Ready}
	switch {
	case j.main != nil && j.main.Number == 0 && rp.jobs.inUse(name):
		r.State = Loading
	case j.main != nil && j.main.Number != 0:
		r.State, r.Why = j.main.state()
	}
	if j.record.Running() != nil { // the canary may be the remedy for a version that this host refuses
		if state, why := j.canary.state(); r.State != Loading || state == Refused {
			r.State, r.Why = state, why
		}
	}
	return r
}

func (v *version) state() (state State, why string) {
	if v.serves.Load() {
		return Ready, ""
	}
	if err := v.failure(); err != nil {
		why = drivers.Abridge(err.Error(), drivers.MaxErrorText)
	}
	if v.refused() {
		return Refused, why
	}
	return Loading, why
}

// tell stores a report if it is news, and if a deploy or a canary may be waiting for it. It reports whether it has stored it.
func (rp *reporter) tell(ctx context.Context, name string, j job, r report) (told bool, err error) {
	seenLive := j.told.Revision != 0 // the host has seen the record change, so the clocks do not matter
	old := time.Since(j.record.Changed) > reportLife && (!seenLive || j.told.Revision == r.Revision)
	due := j.record.Running() != nil && (r != j.told || time.Since(j.toldAt) > reportAgain)
	if !j.deployed || (!due && (r == j.told || old)) {
		return false, nil
	}
	key := reportKey(rp.id, name)
	text, err := rp.keys[0].Marshal(key, r)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	err = rp.store.board.Put(ctx, []byte(key), text, reportLife)
	if err == nil && !rp.last.inDoubt {
		rp.last.key, rp.last.text, rp.last.stored = []byte(key), text, time.Now()
	}
	return err == nil, err
}

// noticeLoss has all reports told again if the store has lost some.
func (rp *reporter) noticeLoss(ctx context.Context) error {
	if !rp.last.inDoubt && (!rp.last.isShown() || time.Since(rp.last.checked) < checkReports) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	text, err := cas.Read(ctx, rp.store.board, rp.last.key)
	rp.last.checked, rp.last.inDoubt = time.Now(), err != nil
	if err == nil && !bytes.Equal(text, rp.last.text) {
		rp.last = lastReport{}
		rp.jobs.forgetTold()
	}
	return err
}

// states returns the state of each living host, with this one first. It is empty if a deployed job has no canary, and
// its last change is not recent.
func (rp *reporter) states(ctx context.Context, r record.Record, deployed bool) ([]HostState, error) {
	if deployed && r.Running() == nil && time.Since(r.Changed) > reportsShown {
		return nil, nil
	}
	rp.jobs.follow()
	own := report{State: Ready}
	if j, ok := rp.jobs.look(r.Job); ok {
		own = rp.reportOf(r.Job, j)
	}
	all := []HostState{{Worker: rp.name, State: own.State, Why: own.Why}}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	peers, err := rp.peers(ctx)
	if err != nil {
		return all, err
	}
	slices.SortFunc(peers, func(a, b Peer) int { return cmp.Compare(a.Name, b.Name) })
	for _, p := range peers {
		theirs, err := rp.reportFrom(ctx, p, r, deployed)
		if err != nil {
			return all, err
		}
		all = append(all, HostState{Worker: p.Name, State: theirs.State, Why: theirs.Why})
	}
	return all, nil
}

func (rp *reporter) reportFrom(ctx context.Context, p Peer, r record.Record, deployed bool) (report, error) {
	switch {
	case rp.store == nil:
		return report{State: LeftOut, Why: "a deploy reaches other hosts only with handlers = true under [store]"}, nil
	case !deployed:
		return report{State: LeftOut, Why: "it serves the file in its own plug-in directory"}, nil
	case p.ID == "":
		return report{State: LeftOut, Why: "it runs an older guesthand, which takes handlers only from its plug-in directory"}, nil
	case p.Proof == "":
		return report{State: LeftOut, Why: "it lacks handlers = true under [store]"}, nil
	case !rp.understands(p):
		return report{State: Refused, Why: "it has another [store] key"}, nil
	case !p.Answers && time.Since(r.Changed) > reportsShown:
		return report{State: LeftOut, Why: "it runs an older guesthand, which no longer reports on this canary"}, nil
	}
	key := reportKey(p.ID, r.Job)
	text, err := rp.store.board.Get(ctx, []byte(key))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return report{}, err
	}
	var theirs report
	if err != nil || rp.keys.Unmarshal(key, text, &theirs) != nil || theirs.Revision != r.Revision {
		return report{State: Loading}, nil
	}
	return theirs, nil
}

// lacking returns a living host that has not loaded the running canary of a record, or nil.
func (rp *reporter) lacking(ctx context.Context, r record.Record, deployed bool) (*HostState, error) {
	hosts, err := rp.states(ctx, r, deployed)
	if err != nil && deployed {
		return nil, err
	}
	for _, state := range []State{Refused, Loading} {
		if i := slices.IndexFunc(hosts, func(h HostState) bool { return h.State == state }); i >= 0 {
			return &hosts[i], nil
		}
	}
	return nil, nil
}

// checkAnswers refuses a canary with secrets while a host lives that would not give them to it, and would lose them at the takeover.
func (rp *reporter) checkAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	peers, err := rp.peers(ctx)
	for _, p := range peers {
		if p.Proof != "" && !p.Answers {
			return fail(ErrRefused, "host %s runs an older guesthand, which cannot give a secret to a canary alone; "+
				"upgrade it, or deploy the canary without secrets", p.Name)
		}
	}
	return err
}

// userOf returns a host that is reached by deploys, and has not finished with a removed job. It returns "" if there is none.
func (rp *reporter) userOf(ctx context.Context, job string) (string, error) {
	if rp.jobs.inUse(job) {
		return rp.name, nil
	}
	r, deployed := rp.records.of(job)
	if !deployed {
		return "", nil
	}
	hosts, err := rp.states(ctx, r, deployed)
	for _, h := range hosts {
		if h.State == Loading || r.Serving != 0 {
			return h.Worker, nil
		}
	}
	return "", err
}
