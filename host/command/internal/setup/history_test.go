package setup

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestSQLOfTheHistoryIsPrintedOnlyWhileItIsNeeded(t *testing.T) {
	o := pghistory.Options{URL: pgtest.Start(t).URL, Schema: "h", Keep: 24 * time.Hour}
	expect := func(when string, all, wantSQL bool, wantNote string) {
		t.Helper()
		var out, notes strings.Builder
		if err := printHistory(t.Context(), &out, &notes, o, all); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if hasSQL := strings.Contains(out.String(), "CREATE TABLE"); hasSQL != wantSQL {
			t.Errorf("%s: whether the SQL is printed is %t, want %t", when, hasSQL, wantSQL)
		}
		if got := notes.String(); !strings.Contains(got, wantNote) || wantNote == "" && got != "" {
			t.Errorf("%s: the notes are %q, want %q", when, got, wantNote)
		}
	}
	expect("without the tables", false, true, "note: history: ")
	for _, want := range []string{"made the tables in schema h", "schema h already has version"} {
		var out strings.Builder
		if err := migrateHistory(t.Context(), &cli.Globals{}, &out, o); err != nil || !strings.Contains(out.String(), want) {
			t.Fatalf("migrateHistory() = %v and prints %q, want %q", err, &out, want)
		}
	}
	expect("with the tables", false, false, "there is nothing to do")
	expect("with the tables, if all is asked for", true, true, "")
}
