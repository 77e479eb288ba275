package shipping

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// names refuses a customer's deploy if the new handler would get the messages of others. That is so if any host has a job of its own
// with that name, or if another customer's removed handler has left messages.
type names struct {
	config   func() *config.Config
	dir      string // of the plug-ins
	store    *store
	hosts    *reporter
	owners   *Owners
	leftover func(ctx context.Context, job string) (string, error) // may be nil

	mu     sync.Mutex // guards what follows
	told   []string
	toldAt time.Time
}

func namesKey(host string) string { return "names." + host }

// hashOfName keeps the list of a host small: a value of 1 MiB has room for 50,000 names.
func hashOfName(job string) string { return record.Key(job)[:16] }

// own returns the jobs that have a file or settings on this host.
func (n *names) own() ([]string, error) {
	entries, err := os.ReadDir(n.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	jobs := slices.Collect(maps.Keys(n.config().Handlers))
	for _, e := range entries {
		if job, ok := strings.CutSuffix(e.Name(), ".wasm"); ok {
			jobs = append(jobs, job)
		}
	}
	slices.Sort(jobs)
	return slices.Compact(jobs), nil
}

// announce tells the other hosts this one's own jobs, if they have changed, or if the store may have lost them.
func (n *names) announce(ctx context.Context) error {
	if n.store == nil || len(n.config().Plans) == 0 {
		return nil
	}
	jobs, err := n.own()
	n.mu.Lock()
	known := slices.Equal(jobs, n.told) && (len(jobs) == 0 || time.Since(n.toldAt) < reportAgain)
	n.mu.Unlock()
	if err != nil || known {
		return err
	}
	var hashes []string
	for _, job := range jobs {
		hashes = append(hashes, hashOfName(job))
	}
	key := namesKey(n.hosts.id)
	text, err := n.store.keys[0].Marshal(key, hashes)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	if err := n.store.board.Put(ctx, []byte(key), text, reportLife); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.told, n.toldAt = jobs, time.Now()
	return nil
}

// check refuses to give the job of a record a new owner if that owner would get the messages of others.
func (n *names) check(ctx context.Context, r record.Record, owner ownership.Owner, scope ownership.Scope) error {
	if !owner.Exists() || owner.ID == r.Owner.ID {
		return nil
	}
	host, err := n.hostWith(ctx, r.Job)
	switch {
	case err != nil:
		return fmt.Errorf("find out whether another host has a job %s: %w", r.Job, err)
	case host != "" && scope.Limited():
		return fail(ownership.ErrForbidden, "the job %s belongs to others; use another name", r.Job)
	case host != "":
		return fail(ErrRefused, "%s is a job without a plan on host %s; use another name, or first remove its file "+
			"and [handlers.%[1]s] there", r.Job, host)
	case !r.Owner.Exists() || r.Owner.Customer == owner.Customer || n.leftover == nil:
		return nil
	}
	left, err := n.leftover(ctx, r.Job)
	if err != nil {
		return fmt.Errorf("look for the messages of the removed handler %s: %w", r.Job, err)
	}
	if left != "" {
		return fail(ErrRefused, "%s was the handler of another customer, and still has %s; use another name, "+
			"or first cancel its messages and drop its dead letters", r.Job, left)
	}
	return nil
}

// hostWith returns another host that has a job as its own, or "".
func (n *names) hostWith(ctx context.Context, job string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	peers, err := n.hosts.peers(ctx)
	for _, p := range peers {
		text, err := cas.Read(ctx, n.store.board, []byte(namesKey(p.ID)))
		if err != nil {
			return "", err
		}
		var hashes []string
		if n.store.keys.Unmarshal(namesKey(p.ID), text, &hashes) == nil && slices.Contains(hashes, hashOfName(job)) {
			return p.Name, nil
		}
	}
	return "", err
}

// troubles lists this host's own jobs that a customer has taken nevertheless, for example before this host had started.
func (n *names) troubles() (all []Trouble) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, job := range n.told {
		if found, _ := n.owners.byJob.Load(job); found != nil && !found.(owned).removed {
			all = append(all, Trouble{Job: job, Text: "a customer's handler gets the messages of this job, although this host has " +
				"a file or settings for it; rename one of the two"})
		}
	}
	return all
}

// Stage keeps the messages of other customers from a plan's handler. A deploy looks for those of the job's earlier owner, but not every
// broker can list them. The reasons name no customer, because the message's customer can read them.
func (o *Owners) Stage() stage.Stage {
	hasPlan := func(a *stage.Attempt) bool { return a.Handler.Plan != "" }
	return stage.Stage{Uses: hasPlan, BeforeAdmission: func(_ context.Context, a *stage.Attempt) *stage.Answer {
		if !hasPlan(a) {
			return nil
		}
		customer, owner := a.Customer(), o.Of(a.Job)
		switch _, erased := ownership.CutFormer(customer); {
		case owner.CameAfter(tree.FirstSent(a.Delivery)):
			return stage.EndAs(stage.DeadLetter("the message was sent while the job's name belonged to another customer"))
		case owner.Customer != a.Handler.Customer: // the host is about to replace the handler
			return stage.PutBack(time.Second)
		case customer == owner.Customer:
			return nil
		case erased:
			return stage.EndAs(stage.DeadLetter("the message follows from one for an erased customer"))
		}
		return stage.EndAs(stage.DeadLetter("the message names another customer than the owner of the job's handler"))
	}}
}
