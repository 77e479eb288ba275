package brokers_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Commands work on the first schema of PostgreSQL and do not update it. migrate --print prints what it lacks.
func TestCommandsOnAnOlderSchema(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	config := func(url string) string {
		return fmt.Sprintf("[brokers.db]\ndriver = \"postgres\"\nurl = %q\n[queues.q]\nbroker = \"db\"\nretry = {}\n", url)
	}
	s := sitetest.New(t, config(server.URL))
	all := s.Must("migrate", "--print")
	first, _, _ := strings.Cut(all, "\n-- 2 keys\n")
	server.Exec(first + "COMMIT; CREATE ROLE stranger LOGIN")

	for _, command := range []string{"check", "queues", "status", "dead list q", "hosts", "send q job --key k", "pause q"} {
		out, said, status := s.Do(strings.Fields(command)...)
		noHost := command == "status" // which it reports as a problem
		if (status != 0) != noHost || !strings.Contains(out+said, "has version 1, this guesthand needs") {
			t.Errorf("%s: %d\n%s%s", command, status, out, said)
		}
	}
	missing := s.Must("migrate", "--print")
	if strings.Contains(missing, "-- 1 tables") || !strings.Contains(missing, "-- 2 keys") {
		t.Fatalf("on version 1:\n%s", missing)
	}
	server.Exec(missing)
	if out, said, status := s.Do("migrate", "--print"); status != 0 || out != "" || !strings.Contains(said, "nothing to do") {
		t.Errorf("on the current version: %d\n%s%s", status, out, said)
	}
	if s.Must("migrate", "--print", "--all") != all {
		t.Error("--all does not print all steps")
	}

	printsAll := func(why string) {
		out, said, status := s.Do("migrate", "--print")
		if status != 0 || out != all || !strings.Contains(said, "all steps") || !strings.Contains(said, why) {
			t.Errorf("%s: %d, %d bytes, %s", why, status, len(out), said)
		}
	}
	s.Write("config.toml", config(server.As("stranger", "")))
	printsAll("permission denied")
	server.Kill()
	printsAll("no connection")
}
