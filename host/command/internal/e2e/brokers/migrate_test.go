package brokers_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/setup"
)

func TestMigrate(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.db]\ndriver = \"postgres\"\nurl = %q\nschema = \"work\"\n[brokers.m]\ndriver = \"memory\"\n[queues.q]\nbroker = \"db\"\n", server.URL))
	out, _, status := s.Do("migrate")
	if status != 0 || !strings.Contains(out, "db: schema work: step 1 tables") {
		t.Errorf("first: %d, %q", status, out)
	}
	out, _, status = s.Do("migrate", "db", "--json")
	var line setup.Migrated
	if err := json.Unmarshal([]byte(out), &line); err != nil || status != 0 || line.Applied || line.Version < 1 || line.Schema != "work" || line.Broker != "db" {
		t.Errorf("again: %d, %q, %v", status, out, err)
	}
	out, _, status = s.Do("migrate", "--print", "--all")
	if status != 0 || !strings.Contains(out, `CREATE TABLE "work".messages`) || !strings.HasSuffix(out, "COMMIT;\n") {
		t.Errorf("print: %d, %d bytes", status, len(out))
	}
	for _, c := range []struct {
		broker, want string
		status       int
	}{{"nobody", "has no broker", sitetest.ExitUsage}, {"m", "only postgres and nats can", sitetest.ExitUsage}} {
		if _, said, status := s.Do("migrate", c.broker); status != c.status || !strings.Contains(said, c.want) {
			t.Errorf("migrate %s: %d, %q", c.broker, status, said)
		}
	}
	if _, said, status := s.Do("queues"); status != 0 {
		t.Errorf("queues: %d, %q", status, said)
	}
	server.Kill()
	if _, said, status := s.Do("migrate"); status != sitetest.ExitUnreachable || !strings.Contains(said, "db") {
		t.Errorf("broker away: %d, %q", status, said)
	}
}

// On a cluster, check names the streams that stop with one node, and migrate adds replicas.
func TestMigrateReplicas(t *testing.T) {
	t.Parallel()
	conf := fmt.Sprintf("[queues.q]\nbroker = \"b\"\nretry = {}\n[brokers.b]\ndriver = \"nats\"\nurl = %q\n", natstest.StartCluster(t, 3).URL())
	s := sitetest.New(t, conf+"replicas = 1\n")
	s.Must("queues")
	s.Write("config.toml", conf)
	const warning = "stream guesthand_q has 1 of 3 replicas"
	if out := s.Must("check"); !strings.Contains(out, warning) {
		t.Errorf("check:\n%s", out)
	}
	if out := s.Must("migrate"); !strings.Contains(out, "b: stream guesthand_q: 3 replicas, had 1\n") {
		t.Errorf("migrate:\n%s", out)
	}
	if out := s.Must("check"); strings.Contains(out, warning) {
		t.Errorf("check after migrate:\n%s", out)
	}
	if out := s.Must("migrate", "b"); out != "b: all streams have their replicas\n" {
		t.Errorf("migrate again:\n%s", out)
	}
}
