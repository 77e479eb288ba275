package ledger

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Without the index, `logs` reads every run of a ledger whose handlers log nothing.
func TestLogsUseTheirIndex(t *testing.T) {
	s, err := openStore(t.Context(), filepath.Join(t.TempDir(), "ledger.db"), false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for _, f := range []Filter{{}, {Level: "DEBUG"}, {Level: "WARN"}, {Level: "DEBUG", Job: "j"}, {Level: "ERROR", Queue: "q", Since: time.Now()}} {
		f.Logged = true
		where, args := conditions(f)
		var number int
		var plan string
		err := s.read.QueryRowContext(t.Context(), "EXPLAIN QUERY PLAN SELECT * FROM runs"+where+" ORDER BY finished DESC, n DESC LIMIT 100", args...).
			Scan(&number, &number, &number, &plan)
		if err != nil || !strings.Contains(plan, "runs_logged") {
			t.Errorf("the plan for%s is %q, %v; want the index runs_logged", where, plan, err)
		}
	}
}

// Each pass over such a text takes out only one escape. Without a bound, the search would need the square of its length.
func TestSearchUndoesFewEscapings(t *testing.T) {
	for escapings, want := range map[int]bool{1: true, 4: true, 5: false} {
		payload := `order\` + strings.Repeat("u005c", escapings-1) + "u002f1"
		if got := newQuery("order/1").finds(&Row{Message: &Message{Payload: []byte(payload)}}); got != want {
			t.Errorf("a search for order/1 finds %s: %v, want %v", payload, got, want)
		}
	}
}
