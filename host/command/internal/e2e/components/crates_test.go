package components_test

import (
	"fmt"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Programs with unchanged crates give the same results, rows, keys, mails and requests as in wasmtime.
func TestCratesAsInWasmtime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, program string
		prepare       func(*testing.T) scene
	}{
		{"postgres with a tcp grant", "with_postgres", postgresOverTCP},
		{"redis", "with_redis", redisServer},
		{"lettre", "with_lettre", mailServer},
		{"ureq", "with_ureq", webOverSockets},
		{"wstd", "with_wstd", webOverWASI},
		{"aws", "with_aws", queueService},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			sameAsInWasmtime(t, rustProgram(t, c.program), c.prepare, expected(t, c.program))
		})
	}
}

// expected returns what a program prints.
func expected(t *testing.T, program string) string {
	return string(read(t, sources+"/expected/"+program+".txt"))
}

// With a sql grant, the same program reaches the host's pool instead of the server, with or without the host's transaction.
func TestPostgresWithSQLGrant(t *testing.T) {
	t.Parallel()
	component := rustProgram(t, "with_postgres")
	reference := postgresOverTCP(t)
	want := expected(t, "with_postgres")
	if got := inWasmtime(t, component, reference.input); got != want {
		t.Fatalf("wasmtime printed\n%s\nwant\n%s", got, want)
	}
	for _, transaction := range []bool{false, true} {
		t.Run(fmt.Sprint("transaction=", transaction), func(t *testing.T) {
			s, db := sitetest.NewDatabaseSite(t, notesSchema,
				fmt.Sprintf("[handlers.program]\ntimeout = '5m'\nsql = { database = 'main', transaction = %t }\n", transaction))
			s.Put("program.wasm", component)
			s.Start()
			s.AwaitLoaded("program")
			if got := s.SendAndWait("program", "postgres://handler@main"); got != want {
				t.Fatalf("the result is\n%s\nbut in wasmtime\n%s", got, want)
			}
			if got, want := db.Query(notesQuery), reference.traces(); got != want {
				t.Errorf("the rows are\n%.1000s\nbut after wasmtime\n%.1000s", got, want)
			}
		})
	}
}

const (
	notesSchema = "CREATE TABLE notes (id int PRIMARY KEY, text text, data bytea)"
	notesQuery  = "SELECT id, text, coalesce(md5(data), '') FROM notes ORDER BY id"
)

func postgresOverTCP(t *testing.T) scene {
	db := pgtest.Shared(t)
	db.Exec(notesSchema)
	address, err := url.Parse(db.URL)
	if err != nil {
		t.Fatal(err)
	}
	return scene{db.URL, allowingTCP(address.Host), func() string { return db.Query(notesQuery) }}
}

func redisServer(t *testing.T) scene {
	server := redistest.Start(t, "enable-debug-command yes")
	return scene{server.URL, allowingTCP(server.Addr), func() string {
		client := redis.NewClient(&redis.Options{Addr: server.Addr})
		defer client.Close()
		keys, err := client.Keys(t.Context(), "*").Result()
		if err != nil {
			t.Fatal(err)
		}
		digest, err := client.Do(t.Context(), "DEBUG", "DIGEST").Text() // of all keys and values
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(keys)
		return fmt.Sprint(keys, digest)
	}}
}

func mailServer(t *testing.T) scene {
	sitetest.Provided(t, "GUESTHAND_TEST_AIOSMTPD")
	folder := sitetest.New(t, "")
	port := folder.StartSMTP()
	return scene{port + " " + sitetest.TCPPassword, allowingTCP("localhost:" + port), func() string {
		return regexp.MustCompile(`(?m)^X-Peer: .*$`).ReplaceAllString(folder.Shell("cat mail/new/*"), "")
	}}
}

// queueService is SQS behind a recorder. It throttles the first message, so the SDK must sleep and try again.
func queueService(t *testing.T) scene {
	sqs := sqstest.Start(t)
	sqs.Fault(func(action string, n int) *sqstest.Fault {
		if action == "SendMessage" && n == 1 {
			return &sqstest.Fault{Refuse: sqstest.Throttled}
		}
		return nil
	})
	address, err := url.Parse(sqs.URL)
	if err != nil {
		t.Fatal(err)
	}
	// These headers depend on the time, on the port or on a random id.
	server := newRecorder(t, httputil.NewSingleHostReverseProxy(address),
		append([]string{"Authorization", "X-Amz-Date", "Amz-Sdk-Request", "Amz-Sdk-Invocation-Id"}, clientHeaders...)...)
	return scene{server.URL, sitetest.Allowing(server.Server), func() string {
		bodies, attributes := sqs.Bodies("orders")
		return fmt.Sprint(server.traces(), "\n", attributes, bodies)
	}}
}
