package sending_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const clientsConfig = `
[brokers.db]
driver = "postgres"
url = %q
[store]
broker = "db"
key = "env:STORE_KEY"
[queues.q]
broker = "db"
[queues.keyless]
broker = "b"
handler = "echo"
lease = "10m"
[handlers.small]
payload = "1KiB"
[handlers.newest]
debounce = { key = "header:Topic", wait = "5s" }
[handlers.approve]
durable = true
[handlers.report]
timeout = "5m"
[admin]
listen = %q
tokens.shop = { token = "env:SEND", roles = ["send"] }
tokens.support = { token = "env:READ", roles = ["read"] }
`

// servers are the URLs of a host, its broker, and a server that is not a working host.
type servers struct{ host, database, foreign string }

func startServers(t *testing.T) servers {
	database, address := pgtest.Start(t).URL, drivertest.FreeAddress(t)
	s := sitetest.New(t, sitetest.EveryBroker["cloudflare"].Start(t)+fmt.Sprintf(clientsConfig, database, address))
	s.Restless("the clients leave delayed messages")
	s.Write(".env", "SEND=send\nREAD=read\nSTORE_KEY="+strings.Repeat("k", 32))
	module := guest.JavaScript("handler.js", sitetest.Testdata(t, "sending/handler.js"))
	jobs := []string{"echo", "small", "header", "fail", "approve", "report", "newest"}
	for _, job := range jobs {
		s.Put(job+".wasm", module)
	}
	s.Start()
	for _, job := range jobs {
		s.AwaitLoaded(job)
	}
	foreign := httptest.NewServer(http.HandlerFunc(answerBadly))
	t.Cleanup(foreign.Close)
	return servers{"http://" + address, database, foreign.URL}
}

func answerBadly(w http.ResponseWriter, r *http.Request) {
	switch strings.Split(r.URL.Path, "/")[1] {
	case "html":
		fmt.Fprint(w, "<html>Please sign in")
	case "empty":
		fmt.Fprint(w, "{}")
	case "moved":
		http.Redirect(w, r, "/html", http.StatusFound)
	case "cut":
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, `{"messages":`)
	case "full":
		w.WriteHeader(http.StatusInsufficientStorage)
		fmt.Fprint(w, `{"error":{"code":"quota","text":"the store has no room"}}`)
	case "away":
		fmt.Fprint(w, `{"messages":[{"id":"","error":{"text":"the broker is away"}}]}`)
	}
}

// The three clients pass the same cases with a token that can only send, and so do their fakes.
func TestClients(t *testing.T) {
	t.Parallel()
	at := startServers(t)
	env := []string{"GUESTHAND_URL=" + at.host, "GUESTHAND_TOKEN=send", "DATABASE_URL=" + at.database, "FOREIGN_URL=" + at.foreign}
	t.Run("python", func(t *testing.T) {
		p := pythonProject(t, env...)
		p.run(`"$PYTHON" -m unittest test_client`)
		p.greets(`"$PYTHON" application/shop.py`)
	})
	t.Run("node", func(t *testing.T) {
		p := nodeProject(t, env...)
		p.run("node --test-reporter=spec client.test.mjs")
		p.greets("node application/shop.cjs")
	})
	t.Run("go", func(t *testing.T) {
		testGoClient(t, at)
		newProject(t, env...).greets(`cd application && go mod init shop && guesthand sdk && go run .`)
	})
}
