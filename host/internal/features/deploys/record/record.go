// Package record describes the versions of one job, and which of them serve. It does no I/O.
package record

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

// Format is the format of a Record, and of the other values that hosts store about deploys.
const Format = 1

const (
	// Kept is how many versions a job keeps, apart from the ones that durable messages may need.
	Kept = 20
	// Max is how many versions a job keeps, apart from the ones that sleeping messages need.
	Max = 300
	// MaxAsleep is how many versions a deploy may leave in all. A record must fit into a value of the store.
	MaxAsleep = 1000
	// A version has at most maxLabels earlier labels, with labelRoom bytes.
	maxLabels, labelRoom = 20, 1024
)

// Record is the state of one job.
type Record struct {
	Format int    `json:"format"`
	Job    string `json:"job"`
	// Revision grows with each change.
	Revision int64     `json:"revision"`
	Changed  time.Time `json:"changed"`
	// Rekeys counts how often this revision was rewritten for another key.
	Rekeys int `json:"rekeys,omitempty"`
	// Versions has the least recently used version first.
	Versions []Version `json:"versions,omitempty"`
	// Last is the highest number that a version has had.
	Last int `json:"last"`
	// Serving is the number of the version that serves, or 0 if the job has none.
	Serving int `json:"serving,omitempty"`
	// Canary is the latest canary, which may have ended. It is nil if there was none.
	Canary *Canary `json:"canary,omitempty"`
	// CanarySecrets are the encrypted secrets that have come with the running canary. They replace those of Owner if it is accepted.
	// Copies of a record share the map.
	CanarySecrets map[string][]byte `json:"canary_secrets,omitempty"`
	// UsesFile is true in a shared record if the job has returned to the plug-in directory.
	UsesFile bool `json:"uses_file,omitempty"`
	// Owner is zero unless the job was deployed within a plan. After a removal it stays, without its secrets.
	Owner ownership.Owner `json:"owner,omitzero"`
	// Checks say with which settings a module has started, so that a new host need not start it. There are at most two, by the
	// beginning of the module's digest. Copies of a record share the map.
	Checks map[string]string `json:"checks,omitempty"`
}

func checkName(digest string) string { return digest[:min(len(digest), 8)] }

// CheckOf returns the check of a module, or "". It may be that of another module, so a check must cover the whole digest.
func (r Record) CheckOf(digest string) string { return r.Checks[checkName(digest)] }

// NoteCheck keeps the check of a module, beside that of the serving one. check may be "".
func (r *Record) NoteCheck(digest, check string) {
	serving, _ := r.Version(r.Serving)
	r.Checks = map[string]string{checkName(serving.Digest): r.CheckOf(serving.Digest), checkName(digest): check}
	maps.DeleteFunc(r.Checks, func(_, check string) bool { return check == "" })
}

// Version is a module with its sidecar.
type Version struct {
	Number int    `json:"number"`
	Digest string `json:"digest"` // SHA-256 of the module, in hex
	Size   int    `json:"size"`
	// Module and Sidecar are ids of package pieces. Sidecar is "" if the version has none.
	Module  string    `json:"module"`
	Sidecar string    `json:"sidecar,omitempty"`
	Added   time.Time `json:"added"`
	Token   string    `json:"token,omitempty"` // the name of the token that has deployed it; "" for a file
	Label   string    `json:"label,omitempty"`
	// EarlierLabels are those of earlier deploys of the same version, the latest first. Copies of a record share the slice.
	EarlierLabels []string `json:"earlier_labels,omitempty"`
	// Owner is the Owner.ID under which it was deployed, or "". It must never serve under another.
	Owner string `json:"owner,omitempty"`
	// Served is when it last began to serve. It is zero if it has only been a canary.
	Served time.Time `json:"served,omitzero"`
	// Left is when it last stopped getting new messages.
	Left time.Time `json:"left,omitzero"`
}

// Same reports whether two versions have the same module, sidecar and owner.
func (v Version) Same(w Version) bool {
	return v.Digest == w.Digest && v.Sidecar == w.Sidecar && v.Owner == w.Owner
}

// HasLabel reports whether a label is the version's own, or an earlier one.
func (v Version) HasLabel(label string) bool {
	return label != "" && (v.Label == label || slices.Contains(v.EarlierLabels, label))
}

// relabel gives the version a label, and keeps the one that it had.
func (v *Version) relabel(label string) {
	var earlier []string
	size := 0
	for _, old := range slices.Concat([]string{v.Label}, v.EarlierLabels) {
		if old == "" || old == label {
			continue
		}
		if size += len(old); size > labelRoom || len(earlier) == maxLabels {
			break
		}
		earlier = append(earlier, old)
	}
	v.Label = label
	v.EarlierLabels = earlier
}

// IDs returns the ids of the contents of some versions.
func IDs(versions ...Version) (ids []string) {
	for _, v := range versions {
		ids = append(ids, v.Module)
		if v.Sidecar != "" {
			ids = append(ids, v.Sidecar)
		}
	}
	return ids
}

// Rules say how many messages a canary gets, and when the hosts decide about it.
type Rules struct {
	Percent float64 `json:"percent"`
	// The canary takes over after Successes messages, and is rolled back after Failures messages that the serving version could
	// handle. 0 leaves that decision to an operator.
	Successes int `json:"successes"`
	Failures  int `json:"failures"`
	// PatienceMS is after how many milliseconds a run hangs. With 0, the hosts judge that by the serving version's runs.
	PatienceMS int `json:"patience_ms,omitempty"`
}

// Patience returns PatienceMS.
func (r Rules) Patience() time.Duration { return time.Duration(r.PatienceMS) * time.Millisecond }

// Counts are the messages that a canary has had.
type Counts struct {
	Succeeded int `json:"succeeded"`
	// Failed counts against the canary: the serving version did not fail, or could not take over the message.
	Failed int `json:"failed"`
	// FailedBoth has failed on both versions, so the message is probably to blame.
	FailedBoth int `json:"failed_both"`
	// Message and Error describe the latest message that counts against the canary.
	Message string `json:"message,omitempty"`
	Error   string `json:"error,omitempty"`
}

// Add adds later counts.
func (c *Counts) Add(later Counts) {
	c.Succeeded += later.Succeeded
	c.Failed += later.Failed
	c.FailedBoth += later.FailedBoth
	if later.Failed > 0 {
		c.Message = later.Message
		c.Error = later.Error
	}
}

// State says whether a canary runs, or how it has ended.
type State string

// The states.
const (
	Running  State = "running"
	Accepted State = "accepted"
	Rejected State = "rejected"
)

// Judge returns the state that follows from the counts.
func (r Rules) Judge(c Counts) State {
	switch {
	case r.Failures > 0 && c.Failed >= r.Failures:
		return Rejected
	case r.Successes > 0 && c.Succeeded >= r.Successes:
		return Accepted
	}
	return Running
}

// Canary is a version that gets a share of the messages, beside the serving one.
type Canary struct {
	ID      string `json:"id"`
	Version int    `json:"version"`
	Against int    `json:"against"` // the version that served when it began
	Rules
	State  State     `json:"state"`
	Began  time.Time `json:"began"`
	Ended  time.Time `json:"ended,omitzero"`
	Reason string    `json:"reason,omitempty"` // why it has ended
	// Counts is zero in a Record until the canary has ended.
	Counts
}

// Key returns a short name for a job that can be part of a key or of a file's name.
func Key(job string) string {
	sum := sha256.Sum256([]byte(job))
	return hex.EncodeToString(sum[:16])
}

// Clone returns a copy that shares only secrets and earlier labels with the record.
func (r Record) Clone() Record {
	r.Versions = slices.Clone(r.Versions)
	if r.Canary != nil {
		r.Canary = new(*r.Canary)
	}
	return r
}

func (r *Record) index(number int) int {
	return slices.IndexFunc(r.Versions, func(v Version) bool { return v.Number == number })
}

// Version returns the version with a number.
func (r *Record) Version(number int) (Version, bool) {
	i := r.index(number)
	if i < 0 {
		return Version{}, false
	}
	return r.Versions[i], true
}

// Previous returns the number of the version that served before the serving one, or 0.
func (r *Record) Previous() int {
	var last Version
	for _, v := range r.Versions {
		if v.Number != r.Serving && v.Served.After(last.Served) {
			last = v
		}
	}
	return last.Number
}

// NeverServed returns the digests of the modules that have only been canaries.
func (r *Record) NeverServed() (digests []string) {
	for _, v := range r.Versions {
		served := func(w Version) bool { return w.Digest == v.Digest && !w.Served.IsZero() }
		if v.Served.IsZero() && !slices.ContainsFunc(r.Versions, served) {
			digests = append(digests, v.Digest)
		}
	}
	return digests
}

// Running returns the canary that runs, or nil.
func (r *Record) Running() *Canary {
	if r.Canary == nil || r.Canary.State != Running {
		return nil
	}
	return r.Canary
}

// Add makes a version the most recently used one, and returns its number. If the record has the same module and sidecar
// already, that version keeps its number and its time, and also its label and token unless v has a label.
func (r *Record) Add(v Version) int {
	i := slices.IndexFunc(r.Versions, v.Same)
	if i < 0 {
		r.Last++
		v.Number = r.Last
	} else {
		known := r.Versions[i]
		known.Module = v.Module // another release may have cut the module differently
		if v.Label != "" {
			known.relabel(v.Label)
			known.Token = v.Token
		}
		v = known
		r.Versions = slices.Delete(r.Versions, i, i+1)
	}
	r.Versions = append(r.Versions, v)
	return v.Number
}

// Serve makes a version of the record serve. With 0, the job has no handler. A running canary must be ended first.
func (r *Record) Serve(number int, now time.Time) {
	if number == r.Serving {
		return
	}
	if r.Serving == 0 && r.Running() == nil { // that canary belongs to the job that was removed
		r.Canary = nil
	}
	r.leave(r.Serving, now)
	r.Serving = number
	i := r.index(number)
	if i < 0 {
		return
	}
	for _, v := range r.Versions { // Previous must not depend on the clocks of the hosts
		if !now.After(v.Served) {
			now = v.Served.Add(time.Microsecond)
		}
	}
	r.Versions[i].Served = now
}

func (r *Record) leave(number int, now time.Time) {
	if i := r.index(number); i >= 0 {
		r.Versions[i].Left = now
	}
}

// EndCanary ends the running canary, if there is one. If it is accepted, its version serves.
func (r *Record) EndCanary(state State, reason string, counts Counts, now time.Time) {
	c := r.Running()
	if c == nil {
		return
	}
	c.State = state
	c.Reason = reason
	c.Counts = counts
	c.Ended = now
	if state == Accepted {
		r.Owner = r.CanaryOwner()
		r.Serve(c.Version, now)
	} else {
		r.leave(c.Version, now)
	}
	r.CanarySecrets = nil
}

// Need says how much durable messages need a version.
type Need int

// The needs, the least first.
const (
	Unneeded Need = iota
	Perhaps       // a run may have been cut off before its host could note anything
	ToReplay      // a dead letter, or a message that is overdue, may have begun on it
	Asleep        // a message that has run on it is not due yet
)

// Trim drops all but the last keep versions. The serving version and a running canary always stay, and so does the previous
// version unless keep is 0. So do the versions of sleeping messages. Other versions that are needed stay up to Max in all, the
// most needed first.
func (r *Record) Trim(keep int, needOf func(Version) Need) {
	stays := map[int]bool{}
	add := func(maximum int, wanted func(Version) bool) {
		for _, v := range slices.Backward(r.Versions) {
			if len(stays) < maximum && wanted(v) {
				stays[v.Number] = true
			}
		}
	}
	c, previous := r.Running(), r.Previous()
	add(math.MaxInt, func(v Version) bool {
		return v.Number == r.Serving || (keep > 0 && v.Number == previous) || (c != nil && v.Number == c.Version)
	})
	add(keep, func(Version) bool { return true })
	for i, v := range r.Versions {
		if !stays[v.Number] { // so many labels would not fit into the store's value
			r.Versions[i].EarlierLabels = nil
		}
	}
	add(math.MaxInt, func(v Version) bool { return needOf(v) == Asleep })
	add(Max, func(v Version) bool { return needOf(v) == ToReplay })
	add(Max, func(v Version) bool { return needOf(v) == Perhaps })
	r.Versions = slices.DeleteFunc(r.Versions, func(v Version) bool { return !stays[v.Number] })
}

// CanaryOwner returns the owner with the secrets that the running canary has.
func (r *Record) CanaryOwner() ownership.Owner {
	o := r.Owner
	if len(r.CanarySecrets) > 0 {
		o.Secrets = maps.Clone(r.CanarySecrets)
		for name, encrypted := range r.Owner.Secrets {
			if o.Secrets[name] == nil {
				o.Secrets[name] = encrypted
			}
		}
	}
	return o
}

// Own gives the job an owner, which may be zero. It drops the versions that were deployed for another.
func (r *Record) Own(o ownership.Owner) {
	r.Owner = o
	r.Versions = slices.DeleteFunc(r.Versions, func(v Version) bool { return v.Owner != o.ID })
}
