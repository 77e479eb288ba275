package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// NewStatus returns the command `status`.
func NewStatus(g *cli.Globals) *cobra.Command {
	var sel problemFilter
	var least severityFlag
	c := &cobra.Command{
		Use: "status", Short: "List what is broken, since when, and what to do about it", Args: cobra.NoArgs,
		Long: "List the problems of all hosts and of the queues, the most urgent first. A page means that work stops or is lost\n" +
			"unless a person acts now. A ticket can wait for the morning, and a note needs nothing. Tickets have no mark.\n" +
			"The problems of customers are one line, unless a flag asks for them. --json lists each beside that line.\n" +
			"The exit status is 1 if there is a page or a ticket, and otherwise 0.",
		Example: `  guesthand status
  guesthand status --severity page || notify-on-call`,
		RunE: g.Connected(func(c *cobra.Command, _ []string, s host.Service) error {
			all, err := selectProblems(c.Context(), s, sel, g.JSON)
			if err != nil {
				return err
			}
			for i, p := range all {
				all[i] = problems.Rated(p)
			}
			listed, failing := all, problems.Ticket
			if least != "" {
				failing = problems.Severity(least)
				listed = slices.DeleteFunc(slices.Clone(all), func(p host.Problem) bool { return !p.Severity.AtLeast(failing) })
			}
			switch {
			case g.JSON:
				err = cli.JSONLines(c.OutOrStdout(), listed)
			case len(listed) == 0 && len(all) > 0:
				_, err = fmt.Fprintf(c.OutOrStdout(), "no %ss; guesthand status lists %s\n", least, counted(len(all), "less urgent problem"))
			default:
				err = printStatus(c.OutOrStdout(), listed, rightsAt(c.Context(), s, listed))
			}
			if err == nil && slices.ContainsFunc(all, func(p host.Problem) bool { return p.Severity.AtLeast(failing) }) {
				return cli.ErrNotFine
			}
			return err
		}),
	}
	c.Flags().Var(&least, "severity", "list only problems of at least this severity, and exit with 1 if there is one: page, ticket or note")
	c.Flags().BoolVar(&sel.all, "all", false, "list the problems of customers' handlers one by one")
	c.Flags().StringVar(&sel.customer, "customer", "", "only the problems of this customer's handlers")
	c.Flags().StringVar(&sel.job, "job", "", "only the problems of this job")
	return c
}

// severityFlag implements pflag.Value.
type severityFlag problems.Severity

func (f *severityFlag) String() string { return string(*f) }
func (*severityFlag) Type() string     { return "level" }

func (f *severityFlag) Set(name string) error {
	severity, err := problems.ParseSeverity(name)
	*f = severityFlag(severity)
	return err
}

// problemFilter has the flags of status that the host applies.
type problemFilter struct {
	job, customer string
	all           bool
}

func selectProblems(ctx context.Context, s host.Service, sel problemFilter, forScripts bool) ([]host.Problem, error) {
	client, running := s.(*admin.Client)
	if running && hangs(ctx, client) {
		text := fmt.Sprintf("the host has not answered for %s; look for a stopped process or a machine without free memory, and restart it", hangsAfter)
		return []host.Problem{problems.New(host.NoHost, "", "", text, time.Time{})}, nil
	}
	if running && sel != (problemFilter{}) {
		return eachProblem(ctx, client, sel)
	}
	if sel.job != "" || sel.customer != "" {
		return nil, errors.New("--customer and --job need a running host")
	}
	all, err := s.Problems(ctx)
	switch {
	case err != nil || !forScripts:
		return problems.Fold(all), err
	case running && slices.ContainsFunc(all, problems.IsSummary) && !slices.ContainsFunc(all, problems.HasOwner):
		all, err = eachProblem(ctx, client, sel) // a host of 0.7.0 has sent only the summary
		return problems.WithSummary(all), err
	}
	return all, nil
}

// hangsAfter is far more than a busy host needs for a request that asks no broker.
const hangsAfter = 20 * time.Second

// hangs reports whether a host takes a connection, but gives no answer at all. A host that cannot be reached has another exit status.
// The list of problems has no deadline, because it may read many dead letters.
func hangs(ctx context.Context, client *admin.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, hangsAfter)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	return errors.Is(client.Customers().Do(ctx, http.MethodGet, "/healthz", nil, nil), context.DeadlineExceeded) && connected.Load()
}

// eachProblem lists the selected problems without a summary.
func eachProblem(ctx context.Context, client *admin.Client, sel problemFilter) ([]host.Problem, error) {
	var list api.List[host.Problem]
	query := url.Values{"job": {sel.job}, "customer": {sel.customer}, "all": {"true"}}
	err := client.Customers().Do(ctx, http.MethodGet, "/v1/problems?"+query.Encode(), nil, &list)
	return list.Items, err
}

// isNote is false for slow starts and waits, which are printed with their job and their advice.
func isNote(p host.Problem) bool {
	return problems.Rated(p).Severity == problems.Note && !slices.Contains([]host.ProblemKind{host.Starting, problems.Backlog, problems.Scripts}, p.Kind)
}

// printStatus prints the problems, and then the notes.
func printStatus(w io.Writer, all []host.Problem, token api.Caller) error {
	err := printProblems(w, slices.DeleteFunc(slices.Clone(all), isNote), token)
	for _, p := range all {
		if isNote(p) && err == nil {
			_, err = fmt.Fprintf(w, "\nnote: %s\n    %s\n", cli.Printable(p.Text), cli.Printable(numbers(p)))
			if advice := toAcknowledge(p, token); advice != "" && err == nil {
				_, err = fmt.Fprintf(w, "    %s\n", advice)
			}
		}
	}
	return err
}

// printedProblems is the most problems that status prints for people.
const printedProblems = 20

func printProblems(w io.Writer, all []host.Problem, token api.Caller) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, "no problems")
		return err
	}
	for i, p := range all {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if i == printedProblems {
			_, err := fmt.Fprintf(w, "and %d more; to list all: guesthand status --json\n", len(all)-i)
			return err
		}
		where := p.Job
		if p.Queue != "" {
			where = strings.TrimPrefix(p.Job+" on "+p.Queue, " on ")
		}
		if where != "" {
			where += ": "
		}
		if p.Severity == problems.Page || p.Severity == problems.Note {
			where = string(p.Severity) + ": " + where
		}
		fmt.Fprintln(w, cli.Printable(where+p.Text))
		for _, line := range []string{numbers(p), linesText(p.Cause), customersText(p.Cause), advice(p, token), toAcknowledge(p, token)} {
			if line == "" {
				continue
			}
			if _, err := fmt.Fprintf(w, "    %s\n", cli.Printable(line)); err != nil {
				return err
			}
		}
	}
	return nil
}

// numbers says how many messages a problem concerns, and since when.
func numbers(p host.Problem) string {
	var parts []string
	switch {
	case p.Count == 0:
	case p.Kind == host.DeadLetter:
		parts = append(parts, counted(p.Count, "dead letter"))
	case p.Kind == host.Failing:
		parts = append(parts, counted(p.Count, "run")+" in a row failed")
	case p.Kind == host.Refused:
		parts = append(parts, counted(p.Count, "run"))
	case p.Kind == host.Starting:
		parts = append(parts, counted(p.Count, "start"))
	case p.Kind == host.Interrupted, p.Kind == problems.LostJournal:
		parts = append(parts, counted(p.Count, "message"))
	case p.Kind == problems.Full, p.Kind == problems.Restarts:
		parts = append(parts, counted(p.Count, "time"))
	case p.Kind == problems.Webhook, p.Kind == problems.EventID, p.Kind == problems.Unsigned:
		parts = append(parts, counted(p.Count, "request"))
	case p.Kind == problems.Schedule:
		parts = append(parts, counted(p.Count, "schedule"))
	default:
		parts = append(parts, counted(p.Count, "message")+" waiting")
	}
	if !p.First.IsZero() {
		parts = append(parts, "since "+moment(p.First))
	}
	if p.Count > 1 && !p.Last.IsZero() {
		parts = append(parts, "the last at "+moment(p.Last))
	}
	if p.Digest != "" {
		parts = append(parts, "first with version "+cli.Short(p.Digest))
	}
	if !p.Loaded.IsZero() {
		parts = append(parts, "in use since "+moment(p.Loaded))
	}
	if len(p.Workers) > 0 {
		parts = append(parts, "on "+strings.Join(p.Workers, ", "))
	}
	return strings.Join(parts, ", ")
}

func customersText(c causes.Cause) string {
	if len(c.Customers) == 0 {
		return ""
	}
	names := make([]string, len(c.Customers))
	for i, one := range c.Customers {
		names[i] = fmt.Sprintf("%s %d", one.Name, one.Count)
	}
	text := "customers: " + strings.Join(names, ", ")
	if c.Others > 0 {
		text += fmt.Sprintf(", and %d more", c.Others)
	}
	return text
}

// advice is the command that helps and that the token may run, or "".
func advice(p host.Problem, token api.Caller) string {
	switch p.Kind {
	case host.NoHost:
		return "to start it: guesthand run"
	case host.DeadLetter:
		if p.Example == "" || !token.Has(api.Operate) {
			return "to list them: " + hint.Command("guesthand dead list", p.Queue).String()
		}
		return "to try one: " + hint.Command("guesthand dead replay", p.Queue).With("--cause", p.ID).With("--limit", "1").String()
	case host.HostAway:
		return "to list the hosts: guesthand hosts"
	case problems.Cluster:
		return "to see the members: guesthand cluster status"
	case host.Database:
		return "to try the connection, the rights and the inbox: guesthand check"
	case host.Deployed:
		if p.Job == "" {
			return "check who can write to the broker of [store], and that all hosts have the same key"
		}
		return "to see what serves: " + hint.Command("guesthand versions", p.Job).String()
	case problems.WrongKey:
		return "give the host the missing key as key or in old_keys under [store], and restart it"
	case host.Split:
		return "with handlers = true under [store], one deploy reaches every host; to compare the hosts: guesthand hosts"
	case host.Failing:
		return "to read the errors: " + hint.Command("guesthand runs").With("--job", p.Job).String()
	case host.Refused:
		return "to allow it: change the handler's section in the configuration"
	case host.Interrupted:
		return "if restarts are the cause, raise drain or make the job durable; to see the causes: " +
			hint.Command("guesthand runs").With("--job", p.Job).String()
	case host.Starting:
		if p.Job == "" { // it stands for customers' handlers, and its text has the advice
			return ""
		}
		return "to see what the start does: " + hint.Command("guesthand profile --start", "plugins/"+p.Job+".wasm").String()
	case host.NoHandler:
		if p.Job == "" { // its text has the remedies
			return ""
		}
		if p.Owner != "" {
			return "the customer " + p.Owner + " has removed this handler, or has not deployed it yet"
		}
		if !config.ValidJob(p.Job) {
			return "no module can have this name: correct the producer, or route the name in the queue's jobs"
		}
		if !token.Has(api.Deploy) || !token.Names(p.Job) {
			return ""
		}
		return "to add one: " + hint.Command("guesthand deploy", p.Job+".wasm").String()
	case host.Paused:
		if !token.Has(api.Operate) {
			return ""
		}
		return "to resume it: " + hint.Command("guesthand resume", strings.TrimSuffix(p.Queue+"/"+p.Job, "/")).String()
	}
	return ""
}

func counted(n int, word string) string {
	if n != 1 {
		word += "s"
	}
	return fmt.Sprintf("%d %s", n, word)
}

// moment is a local time for people, with the date unless it is today.
func moment(t time.Time) string {
	t = t.Local()
	if t.Format(time.DateOnly) == time.Now().Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return t.Format(time.DateTime)
}
