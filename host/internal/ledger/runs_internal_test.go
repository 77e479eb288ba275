package ledger

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A ledger has millions of rows. For every filter the search must use an index, and one that
// returns the latest rows first.
func TestSearchesUseAnIndex(t *testing.T) {
	s, err := openStore(t.Context(), filepath.Join(t.TempDir(), "ledger.db"), false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for _, tt := range []struct {
		f     Filter
		index string
	}{
		{Filter{}, "runs_finished"},
		{Filter{Queue: "q"}, "runs_queue"},
		{Filter{Job: "j"}, "runs_of_job"},
		{Filter{Queue: "q", Job: "j"}, "runs_of_job"},
		{Filter{Outcome: "success"}, "runs_outcome"},
		{Filter{Queue: "q", Outcome: "success"}, "runs_queue"},
		{Filter{Queue: "q", Job: "j", Outcome: "retry"}, "runs_outcome"},
		{Filter{Queue: "q", ID: "m"}, "runs_id"},
		{Filter{again: true}, "runs_again"},
		{Filter{again: true, Queue: "q"}, "runs_again"},
		{Filter{again: true, Job: "j", Outcome: "retry"}, "runs_again"},
		{Filter{again: true, ID: "m"}, "runs_id"},
	} {
		for _, f := range []Filter{tt.f, {Queue: tt.f.Queue, Job: tt.f.Job, Outcome: tt.f.Outcome, ID: tt.f.ID, again: tt.f.again, Since: time.Unix(1, 0), Before: time.Unix(2, 0)}} {
			where, args := conditions(f)
			rows, err := s.read.QueryContext(t.Context(), "EXPLAIN QUERY PLAN SELECT "+columns+" FROM runs"+where+" ORDER BY finished DESC, n DESC LIMIT 100", args...)
			if err != nil {
				t.Fatal(err)
			}
			var plan string
			for rows.Next() {
				var id, parent, unused int
				var detail string
				if err := rows.Scan(&id, &parent, &unused, &detail); err != nil {
					t.Fatal(err)
				}
				plan += detail + "; "
			}
			if err := rows.Err(); err != nil {
				t.Fatal(err)
			}
			sorts := strings.Contains(plan, "TEMP B-TREE") && f.ID == "" // a message has few rows to sort
			if !strings.Contains(plan, "USING INDEX "+tt.index+" ") && !strings.Contains(plan, "USING INDEX "+tt.index+";") || sorts {
				t.Errorf("%+v: %s, want %s", f, plan, tt.index)
			}
		}
	}
}
