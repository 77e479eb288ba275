package trees

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// runs makes the rows of a tree, each later than the one before.
type runs []ledger.Row

func (all *runs) add(id, job, parent, settlement string, attempt int, links ledger.Links) {
	if parent != "" {
		links.Parent = &ledger.Link{ID: parent}
	}
	*all = append(*all, ledger.Row{ID: id, Queue: "q", Job: job, Attempt: attempt, Settlement: settlement, Error: "why", Links: &links,
		Finished: time.Unix(int64(1000+len(*all)), 0)})
}

func sending(more int, ids ...string) (l ledger.Links) {
	for _, id := range ids {
		l.FollowUps = append(l.FollowUps, ledger.Link{Queue: "q", Job: "part", ID: id, Duplicate: id == "twin"})
	}
	l.More = more
	return l
}

func (all *runs) tree() (t Tree, lines string) {
	t = shape(withUnrun(messagesOf(*all), func(_, job string) string { return job }), "root")
	for _, g := range t.Groups {
		lines += fmt.Sprintf("%s%s %s %d;", strings.Repeat(">", g.Depth), g.Job, g.State, g.Count)
	}
	return t, lines
}

func TestCountsWhatHasNotRun(t *testing.T) {
	var all runs
	links := sending(3, "a", "b", "twin")
	links.Opened = []string{"c"}
	all.add("root", "split", "", ledger.Failed, 1, links)
	all.add("root", "split", "", ledger.Acked, 2, links) // the same messages again
	all.add("a", "part", "root", ledger.Retried, 1, ledger.Links{})
	all.add("x", "part", "root", ledger.DeadLettered, 1, ledger.Links{})
	tree, lines := all.tree()
	if want := "split succeeded 1;>part waiting 2;> waiting 3;>part dead 1;"; lines != want || tree.State != Failed || tree.Ended || tree.Total != 7 {
		t.Errorf("the tree is %s, and has %+v; want %s", lines, tree.Counts, want)
	}
	if len(tree.Failures) != 2 || tree.Failures[0].ID != "x" || tree.Failures[1].Error != "why" || len(tree.FollowUps) != 2 {
		t.Errorf("the failures are %+v, and the follow-up messages %+v", tree.Failures, tree.FollowUps)
	}
	for _, id := range []string{"a", "b", "x", "y", "z"} {
		all.add(id, "part", "root", ledger.Acked, 2, ledger.Links{})
		all.add(id, "part", "root", "", 2, ledger.Links{}) // its host still holds it
	}
	if tree, _ = all.tree(); tree.State != Running || tree.Waiting != 1 {
		t.Errorf("before the closing message, the tree is %s with %+v", tree.State, tree.Counts)
	}
	all.add("c.end", "sum", "root", ledger.Acked, 1, ledger.Links{Closes: "c"})
	if tree, lines = all.tree(); tree.State != Succeeded || !tree.Ended || len(tree.Failures) > 0 || lines != "split succeeded 1;>part succeeded 5;>sum succeeded 1;" {
		t.Errorf("at its end, the tree is %s: %s", tree.State, lines)
	}
}

func TestFoldsChainsAndCircles(t *testing.T) {
	var all runs
	for i := range 5000 {
		all.add(fmt.Sprint(i+1), []string{"fetch", "store"}[i%2], fmt.Sprint(i), ledger.Acked, 1, ledger.Links{})
	}
	all.add("hen", "forged", "egg", ledger.Acked, 1, ledger.Links{})
	all.add("egg", "forged", "hen", ledger.Acked, 1, ledger.Links{})
	tree, lines := all.tree()
	if lines != "fetch succeeded 2500;>store succeeded 2500;forged succeeded 2;" || len(tree.Groups[0].Messages) != maxInGroup {
		t.Errorf("the tree is %s", lines)
	}
}
