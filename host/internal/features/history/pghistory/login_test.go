package pghistory_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
)

// source is only changed while the store does not connect.
type source drivers.Settings

func (s source) Current() drivers.Settings { return drivers.Settings(s) }

func TestLoginChanges(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t)
	db.Exec("COPY (VALUES ('host all postgres all trust'), ('host all all all scram-sha-256')) TO '" + db.Query("SHOW hba_file") + "'")
	db.Exec("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'second'")
	db.Restart()
	// The server has no TLS, so the first try of each connection fails for another reason than the password.
	url := strings.Replace(db.As("app", "unused"), "sslmode=disable", "sslmode=prefer", 1) + "&pool_max_conns=3"
	login := source{"url": url, "password": "first"}
	s := pghistory.New(pghistory.Options{URL: url, Password: "first", Schema: "h", Keep: day, Source: login})
	defer s.Close()
	_, err := s.Migrate(t.Context())
	if !errors.Is(err, pghistory.ErrUnreachable) || !strings.Contains(fmt.Sprint(err), "password authentication failed") {
		t.Errorf("Migrate() with the old password = %v, want the server's reason", err)
	}
	login["password"] = "second"
	_, err = s.Migrate(t.Context())
	check(t, err)
}
