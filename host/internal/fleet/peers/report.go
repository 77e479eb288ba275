package peers

import (
	"encoding/json"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// HostStatus is one line of `guesthand hosts`.
type HostStatus struct {
	Worker   string            `json:"worker"` // the host's name
	Version  string            `json:"version"`
	Address  string            `json:"address"` // the address of the host's API; "" if the host has only its local socket
	Started  time.Time         `json:"started"`
	Running  int               `json:"running"` // runs in progress
	Unready  []string          `json:"unready"` // why the host should get no work, apart from problems with brokers
	Queues   []HostQueue       `json:"queues"`
	Handlers map[string]string `json:"handlers"` // the digests of the modules that serve, by job
	// Silent is true if the host did not answer. The other fields are then a few seconds old, and may lack everything by job.
	Silent bool `json:"silent"`
	// Differs says how the host differs from most other hosts, in its settings, its modules or its clock.
	Differs []string `json:"differs"`
}

// HostQueue is what a host has run of a queue since its start.
type HostQueue struct {
	Queue   string           `json:"queue"`
	Running int              `json:"running"`
	Jobs    []metrics.Totals `json:"jobs"`
}

// Report is what hosts tell each other about themselves.
type Report struct {
	HostStatus
	Now      time.Time         `json:"now"`
	Sections map[string]string `json:"sections"` // hashes of the settings
	// Changing has the jobs that load a version, or have begun to serve one a moment ago. It is nil for an older host.
	Changing []string `json:"changing"`
	// The following fields are set only if the question has asked for problems.
	Problems []problems.Problem        `json:"problems,omitempty"`
	Batches  []dead.Batch              `json:"batches,omitempty"`
	Failures map[string]worker.Failure `json:"failures,omitempty"` // the latest failure of each job
	// Notes are apart from Problems, because an older host would count them as such.
	Notes []problems.Problem `json:"notes,omitempty"`
	// Acknowledged has all acknowledgements that the host knows.
	Acknowledged []problems.Acknowledgement `json:"acknowledged,omitempty"`

	behind, ahead time.Duration // how far the host's clock is at least behind, or ahead of, this host's clock
}

// ReportOf reads the answer of a host. If it gave none, the report has what the host last announced.
func ReportOf(a membership.Answer) (r Report, err error) {
	if a.Value == nil {
		err = json.Unmarshal(a.Entry, &r)
		r.Worker = a.Name
		r.Silent = true
		r.Sections = nil
		return r, err
	}
	if err := json.Unmarshal(a.Value, &r); err != nil {
		return r, err
	}
	r.behind = a.Asked.Sub(r.Now)
	r.ahead = r.Now.Sub(a.Received)
	return r, nil
}

// Is reports whether the report is that of a certain process. In a container, a host keeps its name after a restart.
func (r *Report) Is(worker string, started time.Time) bool {
	return r.Worker == worker && r.Started.Equal(started)
}

// Queue returns what the host has run of a queue, which may be nothing.
func (r *Report) Queue(name string) HostQueue {
	for _, q := range r.Queues {
		if q.Queue == name {
			return q
		}
	}
	return HostQueue{}
}

// Ended returns how many attempts have ended.
func Ended(q HostQueue) (n int64) {
	for _, j := range q.Jobs {
		for _, count := range j.Outcomes {
			n += count
		}
	}
	return n
}

// Here converts a time of the reporting host to the clock of this one.
func (r *Report) Here(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Add(max(r.behind, 0) - max(r.ahead, 0)).UTC()
}
