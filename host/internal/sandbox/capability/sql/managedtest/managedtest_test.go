package managedtest

import (
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// The tests that use the profile prove nothing if it is milder than it says.
func TestProfile(t *testing.T) {
	s := Start(t)
	s.Exec("CREATE TABLE guest.keyless AS SELECT 1 AS n; ALTER TABLE guest.keyless OWNER TO guest")
	for _, url := range []string{s.Direct, s.Pooled()} {
		conn, err := pgconn.Connect(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		expect := func(sql, want string) {
			t.Helper()
			if _, err := conn.Exec(t.Context(), sql).ReadAll(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s at %s: got %v, want %q", sql, url, err, want)
			}
		}
		expect("CREATE ROLE other", "permission denied")
		expect("DELETE FROM keyless", "replica identity")
		expect("SELECT 1 / (current_setting('statement_timeout') = '2s')::int", "")
		s.SetReadOnly(true)
		expect("INSERT INTO keyless VALUES (2)", "read-only")
		s.SetReadOnly(false)
		expect("INSERT INTO keyless VALUES (2)", "")
		if err := conn.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s.Occupy(Connections)
	if _, err := pgconn.Connect(t.Context(), s.Direct); err == nil || !strings.Contains(err.Error(), "reserved") {
		t.Errorf("one more connection gives %v", err)
	}
}
