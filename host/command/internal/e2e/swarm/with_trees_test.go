package swarm_test

import (
	"net/http"
	"slices"

	"github.com/guesthand/guesthand/host/internal/features/trees"
)

// withTrees cancels trees, and compares the others with what has run.
func withTrees(w *world) feature {
	const why = "the cancellation of its tree"
	var cancelled []*message
	cancel := func() {
		root := w.recent()
		if root == nil || !w.call("POST /v1/tree/cancel?id="+root.name+"&"+root.query(), nil).or(http.StatusNotFound) {
			return
		}
		for _, m := range root.family() {
			m.excuse = "its tree is cancelled"
		}
		cancelled = append(cancelled, root)
		w.forbid(why, nextReading, func(m *message, _ event) bool { return m.root() == root })
	}
	agree := func() {
		for _, root := range w.ticketed() {
			if len(root.children) == 0 && !slices.Contains(cancelled, root) {
				continue
			}
			a := w.call("GET /v1/tree?id="+root.name+"&"+root.query(), nil)
			if w.excuse(root) != "" && !a.or(http.StatusNotFound) {
				continue
			}
			tree := read[trees.Tree](a)
			if slices.Contains(cancelled, root) && tree.CancelledAt.IsZero() {
				w.broken("the tree of %s is no longer cancelled", root)
			}
			if len(tree.Missing) > 0 && (w.has("kills") || w.lostDisk) {
				continue
			}
			if tree.Running+tree.Waiting > 0 {
				w.broken("at rest, the tree of %s is %s: %+v", root, tree.State, tree.Counts)
			}
			sent := where(root.family(), func(m *message) bool { return !w.born(m).IsZero() })
			succeeded := where(sent, func(m *message) bool { return len(w.eventsOf(m, "succeeded")) > 0 })
			whole := w.calm() && !slices.ContainsFunc(sent, func(m *message) bool { return w.excuse(m) != "" })
			if whole && (tree.Total != len(sent) || tree.Succeeded != len(succeeded)) {
				w.broken("the tree of %s counts %+v, want %d messages and %d successes", root, tree.Counts, len(sent), len(succeeded))
			}
		}
	}
	return feature{name: "trees", acts: []act{{2, cancel}}, promises: []func(){w.bansHold(why), agree}}
}
