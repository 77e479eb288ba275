package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// deadPage is the number of dead letters in one answer. They may be large.
const deadPage = 25

// NewDead returns the command `dead`.
func NewDead(g *cli.Globals) *cobra.Command {
	c := &cobra.Command{
		Use: "dead", Short: "List, show, save, replay or drop dead letters", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newDeadList(g), newDeadShow(g),
		newDeadChange(g, "replay", "Put dead letters back into their queue, with new attempts", "replayed",
			drivers.DeadLetters.ReplayDead),
		newDeadChange(g, "drop", "Delete dead letters permanently", "dropped", drivers.DeadLetters.DropDead))
	return c
}

// withDead calls f with the dead letters of a queue.
func withDead(ctx context.Context, g *cli.Globals, queue string, f func(drivers.DeadLetters) error) error {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	d, err := s.Dead(ctx, queue)
	if err != nil {
		return err
	}
	return f(d)
}

// eachDead calls f for each dead letter, oldest first.
func eachDead(ctx context.Context, d drivers.DeadLetters, f func(drivers.DeadLetter) error) error {
	after := ""
	for {
		page, err := d.ListDead(ctx, after, deadPage)
		if err != nil {
			return err
		}
		for _, l := range page {
			if err := f(l); err != nil {
				return err
			}
			after = l.Entry
		}
		if len(page) == 0 { // only an empty page is the end, since a host shortens pages of large messages
			return nil
		}
	}
}

func newDeadList(g *cli.Globals) *cobra.Command {
	limit, byCause, filter := 0, false, dead.Filter{}
	c := &cobra.Command{
		Use: "list QUEUE", Short: "List a queue's dead letters, oldest first, or their causes",
		Args: func(c *cobra.Command, args []string) error {
			if byCause {
				return cobra.MaximumNArgs(1)(c, args)
			}
			return cobra.ExactArgs(1)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if byCause {
				return listCauses(c.Context(), g, c.OutOrStdout(), strings.Join(args, ""), filter)
			}
			return listDead(c.Context(), g, c.OutOrStdout(), args[0], filter, limit)
		},
	}
	c.Flags().IntVarP(&limit, "limit", "n", 0, "at most this `number`; 0 means all")
	c.Flags().BoolVar(&byCause, "by-cause", false, "count them by cause; without QUEUE, those of all queues")
	c.Flags().StringVar(&filter.Job, "job", "", "only those of this `job`")
	c.Flags().StringVar(&filter.Customer, "customer", "", "only those of this `customer`")
	return c
}

// listDead prints at most limit dead letters, or all for 0.
func listDead(ctx context.Context, g *cli.Globals, out io.Writer, queue string, f dead.Filter, limit int) error {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	if _, err := s.Dead(ctx, queue); err != nil { // before the table's heading is printed
		return err
	}
	var failed error
	each := func(print func(drivers.DeadLetter)) error {
		n := 0
		return service.DeadFiltererOf(s).EachDead(ctx, queue, f, "", func(l drivers.DeadLetter) bool {
			print(l)
			n++
			return failed == nil && n != limit
		})
	}
	if g.JSON {
		err = each(func(l drivers.DeadLetter) { failed = cli.JSONLine(out, l) })
		return errors.Join(failed, err)
	}
	err = cli.Table(out, "DIED JOB ATTEMPT ID ENTRY REASON", func(add func(...any)) {
		failed = each(func(l drivers.DeadLetter) {
			add(cli.Clock(l.Died), cli.OrDash(l.Job), l.LastAttempt(), l.ID, l.Entry, causes.First(l.Reason))
		})
	})
	return errors.Join(failed, err)
}

func newDeadShow(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "show QUEUE ID", Short: "Show a dead letter with its payload, by entry or message id", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			letters, err := GetLetters(c.Context(), g, args[0], args[1], g.JSON)
			for i := 0; i < len(letters) && err == nil; i++ {
				if g.JSON {
					err = cli.JSONLine(c.OutOrStdout(), letters[i])
				} else {
					err = printLetter(c.OutOrStdout(), letters[i].DeadLetter)
				}
			}
			return err
		},
	}
}

func getDead(ctx context.Context, d drivers.DeadLetters, queue, id string) ([]drivers.DeadLetter, error) {
	letters, err := d.GetDead(ctx, id)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, cli.Fail(cli.ExitNotFine, "see: "+hint.Command("guesthand dead list", queue).String(),
			fmt.Errorf("queue %s has no dead letter %s", queue, id))
	}
	return letters, err
}

func printLetter(w io.Writer, l drivers.DeadLetter) error {
	t := l.Tally
	fmt.Fprintf(w, "id            %s\nentry         %s\njob           %s\nqueue         %s\nreason        %s\noutcome       %s\ncause         %s\n",
		cli.Printable(l.ID), cli.Printable(l.Entry), cli.Printable(l.Job), cli.Printable(l.Queue), cli.Printable(l.Reason), cli.Printable(cli.OrDash(l.Outcome)), cli.Printable(cli.OrDash(l.Cause)))
	fmt.Fprintf(w, "failures      %d\ndelays        %d\nstalls        %d\ninterruptions %d\nattempt       %d\nreplays       %d\n",
		t.Failures, t.Delays, t.Stalls, t.Interruptions, l.LastAttempt(), l.Replays)
	fmt.Fprintf(w, "enqueued      %s\ndied          %s\ndigest        %s\nworker        %s\n", cli.Clock(l.Enqueued), cli.Clock(l.Died), cli.Printable(cli.OrDash(l.Digest)), cli.Printable(cli.OrDash(l.Worker)))
	if l.Subject != "" {
		fmt.Fprintf(w, "subject       %s\n", cli.Printable(l.Subject))
	}
	for _, name := range l.Headers.Names() {
		for _, v := range l.Headers[name] {
			fmt.Fprintf(w, "header        %s: %s\n", cli.Printable(name), cli.Printable(v))
		}
	}
	for _, e := range l.Errors {
		fmt.Fprintf(w, "error         attempt %d, %s, %s: %s\n", e.Attempt, cli.Clock(e.At), cli.Printable(e.Outcome), cli.Printable(e.Text))
		cli.PrintLog(w, e.Log)
	}
	if utf8.Valid(l.Payload) {
		_, err := fmt.Fprintf(w, "payload       %d bytes\n%s\n", len(l.Payload), cli.PrintableLines(string(l.Payload)))
		return err
	}
	_, err := fmt.Fprintf(w, "payload       %d bytes, not text; --json prints it as base64\n", len(l.Payload))
	return err
}

// newDeadChange returns the command replay or drop. They only differ in what change does.
func newDeadChange(g *cli.Globals, verb, short, done string, change func(drivers.DeadLetters, context.Context, string) error) *cobra.Command {
	all, some := false, host.Selection{}
	c := &cobra.Command{
		Use: verb + " QUEUE ID...", Short: short,
		Args: func(c *cobra.Command, args []string) error {
			set := c.Flags().Changed // an empty variable in a script must not select more letters
			filtered := cmp.Or(some.Cause, some.Customer, some.Job) != ""
			switch {
			case len(args) == 0:
				return errors.New("name a queue")
			case set("cause") && some.Cause == "", set("customer") && some.Customer == "", set("job") && some.Job == "":
				return errors.New("--cause, --customer and --job must not be empty")
			case set("cohort") && (some.Cohort == "" || all || len(args) > 1):
				return errors.New("--cohort needs the id of a cohort, and cannot be combined with ids or --all")
			case set("limit") && some.Limit < 1:
				return errors.New("--limit must be at least 1")
			case some.Limit != 0 && !filtered:
				return errors.New("--limit needs --cause, --customer or --job")
			case some.Cause != "" && (all || len(args) > 1):
				return errors.New("use ids, --all or --cause, not several of them")
			case filtered && (all || len(args) > 1):
				return errors.New("--customer and --job cannot be combined with ids or --all")
			case filtered, some.Cohort != "":
				return nil
			case all && len(args) > 1:
				return errors.New("use ids or --all, not both")
			case !all && len(args) == 1:
				return errors.New("name dead letters by entry or message id, or use --all")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if cmp.Or(some.Cause, some.Customer, some.Job, some.Cohort) != "" || some.FromStart {
				some.Queue = args[0]
				return changeCause(c.Context(), g, c.OutOrStdout(), host.Verb(verb), some, args[1:])
			}
			return withDead(c.Context(), g, args[0], func(d drivers.DeadLetters) error {
				entries, err := deadEntries(c.Context(), d, args[0], args[1:], all)
				if err != nil {
					return err
				}
				p := cli.NewProgress(done)
				n, err := changeAll(entries, all, func(l drivers.DeadLetter) error {
					return change(d, c.Context(), l.Entry)
				}, func(n int, l drivers.DeadLetter) error {
					p.At(n, len(entries))
					if !g.JSON {
						return nil
					}
					return cli.JSONLine(c.OutOrStdout(), map[string]string{"id": l.ID, "entry": l.Entry})
				})
				p.End()
				fmt.Fprintf(os.Stderr, "%s %d of %d\n", done, n, len(entries))
				return err
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "all dead letters of the queue")
	c.Flags().StringVar(&some.Cause, "cause", "", "all dead letters with this `cause`; see: guesthand dead list --by-cause")
	c.Flags().StringVar(&some.Cohort, "cohort", "", "all dead members of the cohort with this `ID`")
	c.Flags().StringVar(&some.Customer, "customer", "", "all dead letters of this `customer`")
	c.Flags().StringVar(&some.Job, "job", "", "all dead letters of this `job`")
	c.Flags().IntVarP(&some.Limit, "limit", "n", 0, "with --cause, --customer or --job, only this `number`, the oldest first")
	if host.Verb(verb) == host.Replay {
		c.Flags().BoolVar(&some.FromStart, "from-start", false, "forget what durable handlers have done, so that they repeat all requests")
	}
	return c
}

// changeAll changes the dead letters in order until the first error, reports each, and returns their number. With
// all, it skips dead letters that no longer exist, because another command may have changed them.
func changeAll(entries []drivers.DeadLetter, all bool, change func(drivers.DeadLetter) error, report func(int, drivers.DeadLetter) error) (n int, err error) {
	for _, l := range entries {
		err := change(l)
		if all && errors.Is(err, drivers.ErrNotFound) {
			continue
		}
		if err != nil {
			return n, err
		}
		n++
		if err := report(n, l); err != nil {
			return n, err
		}
	}
	return n, nil
}

// deadEntries returns the dead letters that a command names, each once. With --all it lists them before the first
// is changed, so that a replayed message that dies again is not replayed twice.
func deadEntries(ctx context.Context, d drivers.DeadLetters, queue string, ids []string, all bool) ([]drivers.DeadLetter, error) {
	var out []drivers.DeadLetter
	seen := map[string]bool{}
	add := func(l drivers.DeadLetter) {
		if !seen[l.Entry] {
			seen[l.Entry], out = true, append(out, drivers.DeadLetter{ID: l.ID, Entry: l.Entry})
		}
	}
	if all {
		err := eachDead(ctx, d, func(l drivers.DeadLetter) error { add(l); return nil })
		return out, err
	}
	for _, id := range ids {
		letters, err := getDead(ctx, d, queue, id)
		if err != nil {
			return nil, err
		}
		for _, l := range letters {
			add(l)
		}
	}
	return out, nil
}
