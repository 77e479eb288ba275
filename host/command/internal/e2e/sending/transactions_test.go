package sending_test

import (
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const transactionsConfig = `
[admin]
listen = "none"
[brokers.db]
driver = "postgres"
url = %q
[queues.renamed]
broker = "db"
postgres.queue = "In Tables"
[handlers.urgent]
priority = "high"
`

// send_tx works with the usual libraries, and knows the configured name of a queue and the priorities of its jobs.
func TestSendTx(t *testing.T) {
	t.Parallel()
	database := pgtest.Start(t)
	s := sitetest.New(t, fmt.Sprintf(transactionsConfig, database.URL))
	s.ExpectOutage()
	s.Restless("delayed messages stay")
	s.Put("urgent.wasm", hosttest.Puppet(t))
	s.Start()
	s.AwaitLoaded("urgent")
	database.Exec(`CREATE ROLE shop LOGIN; GRANT USAGE ON SCHEMA guesthand TO shop; GRANT SELECT ON guesthand.queues TO shop;
		GRANT INSERT (queue, job, payload, body, headers, id, key, run_at) ON guesthand.messages TO shop`)
	env := []string{"DATABASE_URL=" + database.As("shop", ""), "OWNER_URL=" + database.URL}
	t.Run("python", func(t *testing.T) {
		python := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_SENDING"), "bin", "python")
		pythonProject(t, env...).run(`"$WITH_LIBRARIES" -m unittest test_transactions`, "WITH_LIBRARIES="+python)
	})
	t.Run("node", func(t *testing.T) {
		nodeProject(t, env...).run("node --test-reporter=spec transactions.test.mjs")
	})
	t.Run("go", func(t *testing.T) { testGoSendTx(t, database) })
}

func testGoSendTx(t *testing.T, database *pgtest.Server) {
	jobs, err := client.New(client.Options{})
	check(t, err)
	pool, err := pgxpool.New(t.Context(), database.URL)
	check(t, err)
	defer pool.Close()
	db, err := sql.Open("pgx", database.URL)
	check(t, err)
	defer db.Close()
	m := client.Message{Job: "urgent", Key: "go", Delay: time.Hour}
	for _, tx := range []client.Tx{client.Pgx(pool.Exec), client.SQL(db.ExecContext)} {
		if _, err := jobs.SendTx(t.Context(), tx, "renamed", m); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("SendTx() with a pool = %v, want %v", err, client.ErrInvalid)
		}
	}
	send := func(queue string) error {
		return pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error { return errorOf(jobs.SendTx(t.Context(), client.Pgx(tx.Exec), queue, m)) })
	}
	check(t, send("renamed"))
	var got string
	check(t, db.QueryRow(`SELECT concat(queue, ' ', headers ->> 'Guesthand-Priority') FROM guesthand.messages WHERE key = 'go'`).Scan(&got))
	if want := "In Tables high"; got != want {
		t.Errorf("SendTx() stored the queue and priority %q, want %q", got, want)
	}

	database.Exec("INSERT INTO guesthand.queues (queue, name) VALUES ('of another site', 'renamed')")
	if err := send("renamed"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("SendTx() to a name that two queues have = %v, want %v", err, client.ErrNotFound)
	}
	database.Exec("ALTER TABLE guesthand.queues DROP name, DROP priorities") // as in an older schema
	m.Key = "older"
	check(t, send("In Tables"))
}
