package author

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/recorded"
)

// recordings is where the commands record, replay and compare find runs, and what they need to repeat them.
type recordings interface {
	summaries(ctx context.Context, job string) iter.Seq2[records.Summary, error]
	runs(ctx context.Context, job string) iter.Seq2[*records.Run, error]
	// count returns 0 if the number of runs is not known beforehand.
	count(job string) int
	// find is as records.Find.
	find(ctx context.Context, job, id string) (*records.Run, error)
	// serving returns the settings of a job, and its module if that is wanted.
	serving(ctx context.Context, job string, withModule bool) (config.Handler, []byte, error)
	// config returns nil if the runs come from other machines.
	config() *config.Config
}

// openRecordings returns those of all hosts if the command has a host, and else those in the configured data directory.
func openRecordings(ctx context.Context, g *cli.Globals) (recordings, error) {
	if g.Host != "" {
		client, err := g.RunningHost(ctx)
		return &onHosts{client: client}, err
	}
	if err := g.RefuseProject(); err != nil {
		return nil, err
	}
	c, err := g.Load()
	return onDisk{c}, err
}

// onHosts implements recordings.
type onHosts struct {
	client *admin.Client
	silent []string // the hosts that a note has named
}

func (*onHosts) count(string) int       { return 0 }
func (*onHosts) config() *config.Config { return nil }

// eachRecord decodes the items of all pages.
func eachRecord[T any](ctx context.Context, h *onHosts, job string, q url.Values, decode func([]byte) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for {
			page, err := h.page(ctx, job, q)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range page.Items {
				if !yield(decode(item)) {
					return
				}
			}
			if q.Set("after", page.Next); page.Next == "" {
				return
			}
		}
	}
}

func (h *onHosts) page(ctx context.Context, job string, q url.Values) (page recorded.Records, err error) {
	err = h.client.Customers().Do(ctx, http.MethodGet, "/v1/handlers/"+url.PathEscape(job)+"/records?"+q.Encode(), nil, &page)
	remote, _ := errors.AsType[*admin.RemoteError](err)
	if remote != nil && remote.Status == http.StatusNotFound && !errors.Is(err, drivers.ErrNotFound) {
		return page, cli.Fail(cli.ExitUsage, "upgrade guesthand there, or run this command on its machine", errors.New("the host is too old to send records"))
	}
	if remote != nil && remote.Status < http.StatusInternalServerError { // the status 1 would mean a failed or a different run
		return page, cli.Fail(cli.ExitUsage, "", err)
	}
	for _, name := range page.Silent {
		if !slices.Contains(h.silent, name) {
			h.silent = append(h.silent, name)
			fmt.Fprintf(os.Stderr, "note: no answer from %s, so its recorded runs may be missing\n", cli.Printable(name))
		}
	}
	return page, err
}

func (h *onHosts) summaries(ctx context.Context, job string) iter.Seq2[records.Summary, error] {
	return eachRecord(ctx, h, job, url.Values{"brief": {"true"}}, func(text []byte) (s records.Summary, err error) {
		err = json.Unmarshal(text, &s)
		return s, err
	})
}

func (h *onHosts) runs(ctx context.Context, job string) iter.Seq2[*records.Run, error] {
	return eachRecord(ctx, h, job, url.Values{}, records.Decode)
}

func (h *onHosts) find(ctx context.Context, job, id string) (found *records.Run, err error) {
	jobs, err := h.jobs(ctx, job)
	if err != nil {
		return nil, err
	}
	var refusals []error
	for _, job := range jobs {
		for run, err := range eachRecord(ctx, h, job, url.Values{"run": {id}}, records.Decode) {
			remote, _ := errors.AsType[*admin.RemoteError](err)
			switch {
			case remote != nil && remote.Status == http.StatusForbidden: // a token may see handlers that it cannot deploy
				refusals = append(refusals, err)
			case err != nil:
				return nil, err
			case run.RunID == id:
				return run, nil
			case found == nil || run.Began >= found.Began:
				found = run
			}
		}
	}
	if len(refusals) == len(jobs) {
		return nil, cmp.Or(refusals...)
	}
	return found, nil
}

// jobs returns one job, or for "" all that may have records.
func (h *onHosts) jobs(ctx context.Context, job string) (jobs []string, err error) {
	if job != "" {
		return []string{job}, nil
	}
	all, err := h.client.Handlers(ctx)
	for _, s := range all {
		if s.Plan == "" {
			jobs = append(jobs, s.Job)
		}
	}
	return jobs, err
}

func (h *onHosts) serving(ctx context.Context, job string, withModule bool) (handler config.Handler, module []byte, err error) {
	s, err := h.client.Shipping().Settings(ctx, job, "")
	if err != nil {
		return handler, nil, cli.Fail(cli.ExitUsage, "", err)
	}
	r, unknown, err := config.HandlerOf(s.Exported, job, []byte(s.Sidecar))
	if err != nil {
		return handler, nil, err
	}
	if len(unknown) > 0 {
		return handler, nil, cli.Fail(cli.ExitUsage, "give it the value that it has on the host, in the environment or in .env",
			fmt.Errorf("the host's setting %s needs a variable: %s", unknown[0].Key, strings.Split(unknown[0].Text, ";")[0]))
	}
	if r.Handler.Secrets, err = secretsHere(r.Handler.Secrets); err != nil || !withModule {
		return r.Handler, nil, err
	}
	if s.Version == 0 {
		return handler, nil, cli.Fail(cli.ExitUsage, "name a module with --module", fmt.Errorf("no version of %s serves", job))
	}
	module, err = h.client.Shipping().Download(ctx, job, strconv.Itoa(s.Version), deploys.ModulePart)
	return r.Handler, module, err
}

// secretsHere returns this machine's values of some secrets, or else stand-ins. A record has marks in place of secrets, so any value
// will do, unless the handler computes something from it.
func secretsHere(names config.Secrets) (config.Secrets, error) {
	here := config.Secrets{}
	for name := range names {
		value, err := config.Getenv(config.VariableFor(name), ".")
		if err != nil {
			return nil, err
		}
		if secrets.Of(map[string]string{name: value}) == nil { // it is too short to get a mark
			value = "standin" + config.VariableFor(name) + "standin"
		}
		here[name] = value
	}
	if len(here) > 0 {
		fmt.Fprintln(os.Stderr, "note: the host keeps its secrets, so what the handler computes from them, such as a signature or Base64, can differ")
	}
	return here, nil
}
