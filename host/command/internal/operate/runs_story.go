package operate

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file prints what `runs --id` has below its table: the payload of a message, its attempts, and its relatives.

// maxLookups is how many relatives of a message get their latest run. Each is a question to all hosts. The others get their state
// from the message's tree.
const maxLookups = 10

// printStory prints the details of the runs of one id, which come newest first. Each queue has a message of its own.
func printStory(ctx context.Context, out io.Writer, s host.Service, rows []ledger.Row) {
	if len(rows) == 0 {
		fmt.Fprintln(os.Stderr, "note: no run of this message was found. If it waits or runs, "+
			"see guesthand runs --unfinished or guesthand messages QUEUE. It may also have run: "+missingRuns)
	}
	var queues []string
	byQueue := map[string][]ledger.Row{}
	for _, r := range slices.Backward(rows) {
		if byQueue[r.Queue] == nil {
			queues = append(queues, r.Queue)
		}
		byQueue[r.Queue] = append(byQueue[r.Queue], r)
	}
	for _, queue := range queues {
		runs := byQueue[queue]
		if len(queues) > 1 {
			fmt.Fprintf(out, "\nin queue %s:\n", cli.Printable(queue))
		}
		printMessage(out, runs)
		for _, r := range runs {
			printAttempt(out, r)
		}
		printRelatives(ctx, out, s, runs)
	}
}

// printMessage prints the payload and the headers that the latest run has kept.
func printMessage(out io.Writer, runs []ledger.Row) {
	var m *ledger.Message
	for _, r := range runs {
		m = cmp.Or(r.Message, m)
	}
	if m == nil {
		fmt.Fprintln(out, "\npayload: not shown. Runs keep it with payloads = \"4KiB\" under [ledger], unless their handler has hide_payload. "+
			"A token needs the role inspect or operate")
		return
	}
	about := fmt.Sprintf("%d bytes", m.Size)
	if !m.Whole {
		about += fmt.Sprintf(", %d kept: it is cut off, or secrets or redacted fields are masked", len(m.Payload))
	}
	printBytes(out, "payload", about, m.Payload)
	if len(m.Headers) > 0 {
		fmt.Fprintln(out, "headers:")
	}
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		for _, value := range m.Headers[name] {
			fmt.Fprintf(out, "    %s: %s\n", cli.Printable(name), cli.Printable(value))
		}
	}
	if len(m.Withheld) > 0 {
		fmt.Fprintf(out, "headers that were not kept: %s\n", cli.Printable(strings.Join(m.Withheld, ", ")))
	}
}

func printBytes(out io.Writer, name, about string, value []byte) {
	text := string(value)
	if !utf8.Valid(value) {
		about += ", in base64"
		text = base64.StdEncoding.EncodeToString(value)
	}
	fmt.Fprintf(out, "\n%s (%s):%s\n", name, about, cli.Marked("\n"+text))
}

func printAttempt(out io.Writer, r ledger.Row) {
	fmt.Fprintf(out, "\n%s: %s\n", attemptOf(r), cli.Marked(cmp.Or(r.Error, r.Outcome)))
	facts := "  on " + cli.OrDash(r.Worker)
	if r.Digest != "" {
		facts += ", version " + cli.Short(r.Digest)
	}
	if r.CPU > 0 {
		facts += fmt.Sprintf(", %v ms of CPU time", cpuMS(r))
	}
	fmt.Fprintln(out, cli.Printable(facts))
	cli.PrintLog(out, r.Log)
}

// relative is another message or a cohort, with its relation to this message.
type relative struct {
	relation string
	ledger.Link
	isCohort bool
}

// relativesOf returns the relatives of all runs, each once, and how many further ones the runs have only counted.
func relativesOf(runs []ledger.Row) (all []relative, more int) {
	seen := map[relative]bool{}
	add := func(relation string, l *ledger.Link, isCohort bool) {
		if l == nil || l.ID == "" {
			return
		}
		r := relative{relation, *l, isCohort}
		if !seen[r] {
			seen[r] = true
			all = append(all, r)
		}
	}
	for _, r := range runs {
		l := r.Links
		if l == nil {
			continue
		}
		add("parent", l.Parent, false)
		add("sent again from", l.ResentFrom, false)
		add("merged into", l.MergedInto, false)
		add("member of cohort", &ledger.Link{ID: l.Cohort}, true)
		add("closes cohort", &ledger.Link{ID: l.Closes}, true)
		for _, id := range l.Opened {
			add("opened cohort", &ledger.Link{ID: id}, true)
		}
		for _, sent := range l.FollowUps {
			add("follow-up", &sent, false)
		}
		more += l.More
	}
	return all, more
}

func printRelatives(ctx context.Context, out io.Writer, s host.Service, runs []ledger.Row) {
	all, more := relativesOf(runs)
	if len(all) > 0 {
		fmt.Fprintln(out)
	}
	tree, about := treeOf(ctx, s, runs, len(all) > 0)
	lookups := 0
	for _, r := range all {
		state := ""
		switch i := slices.IndexFunc(tree.FollowUps, func(m trees.Message) bool { return m.ID == r.ID }); {
		case r.isCohort:
		case lookups < maxLookups:
			lookups++
			r.Link, state = lookUp(ctx, s, r.Link, runs[0].ID)
		case i >= 0:
			state = tree.FollowUps[i].State
		default:
			state = "not looked up"
		}
		facts := []string{r.ID, strings.Trim(r.Queue+"/"+r.Job, "/"), state}
		if r.Duplicate {
			facts = append(facts, "(its key was a duplicate)")
		}
		facts = slices.DeleteFunc(facts, func(fact string) bool { return fact == "" })
		fmt.Fprintf(out, "%s: %s\n", r.relation, cli.Printable(strings.Join(facts, "  ")))
	}
	if more > 0 {
		fmt.Fprintf(out, "and %d more follow-ups or cohorts, which the ledger has only counted\n", more)
	}
	if about != "" {
		fmt.Fprintf(out, "its tree: %s\n", cli.Printable(about))
	}
}

// treeOf returns the tree of a message that has relatives, and a line about it.
func treeOf(ctx context.Context, s host.Service, runs []ledger.Row, related bool) (tree trees.Tree, about string) {
	last := runs[len(runs)-1]
	service, err := featureOf[trees.Service, trees.Trees](s)
	if !related || last.Tree == "" || err != nil {
		return tree, ""
	}
	if tree, err = service.Tree(ctx, trees.Query{ID: last.Tree, Of: last.ID}); err != nil {
		return tree, "cannot read it: " + err.Error()
	}
	return tree, treeLine(tree) + "; see guesthand runs --tree " + last.Tree
}

// lookUp returns a link with its queue and job, and how the latest run of its message has ended. If several queues have the id,
// it prefers the one that has sent the message with the id child.
func lookUp(ctx context.Context, s host.Service, l ledger.Link, child string) (ledger.Link, string) {
	all, err := s.AllRuns(ctx, ledger.Filter{ID: l.ID, Queue: l.Queue, Limit: maxLookups, MaxResult: 1})
	if err != nil {
		return l, "cannot read its runs: " + err.Error()
	}
	if len(all.Items) == 0 {
		return l, "no run is known"
	}
	sender := slices.IndexFunc(all.Items, func(r ledger.Row) bool {
		return r.Links != nil && slices.ContainsFunc(r.Links.FollowUps, func(sent ledger.Link) bool { return sent.ID == child })
	})
	l.Queue = all.Items[max(0, sender)].Queue
	last := all.Items[slices.IndexFunc(all.Items, func(r ledger.Row) bool { return r.Queue == l.Queue })]
	l.Job = cmp.Or(last.Name, last.Job)
	return l, last.Outcome + ", " + last.Settlement
}
