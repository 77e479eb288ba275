package enqueue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// These scripts do what testdata/sendnow does.
var scripts = map[string]string{
	"handler.ts": `export default (m: guesthand.Message) => {
  guesthand.send({ queue: "later", job: "j" });
  guesthand.sendNow({ queue: m.text, job: "j" });
  if (m.attempt === 1) throw new Error("the first run fails");
};`,
	"handler.py": `import guesthand

def handle(m):
    guesthand.send("later", "j")
    guesthand.send_now(m.text, "j")
    if m.attempt == 1:
        raise ValueError("the first run fails")
`,
}

// Each handler runs twice for its message. No host works on the queues that it sends to.
func TestSendNowInEachSDK(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"sendnow", "handler.ts", "handler.py"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			config := "[admin]\nlisten = 'none'\n[brokers.b]\ndriver = 'embedded'\n"
			for _, queue := range []string{"q", "later", "recorded", "durable", "worker", "forbidden"} {
				config += fmt.Sprintf("[queues.%s]\nbroker = 'b'\nretry = { base = '10ms', max_attempts = 2 }\n", queue)
			}
			kinds := map[string]string{"recorded": "record = { share = 1.0 }", "durable": "durable = true", "worker": "instances = 'worker'"}
			for job, setting := range kinds {
				config += fmt.Sprintf("[handlers.%s]\nsend = ['later', %[1]q]\nstart_timeout = '5m'\n%s\n", job, setting)
			}
			s := sitetest.New(t, config)
			s.Restless("the queues stay paused")
			if script, ok := scripts[source]; ok {
				s.Write(source, script)
				s.BuildFor(source, "recorded", "durable", "worker")
			} else {
				module := sitetest.BuildGuest(t, source)
				for job := range kinds {
					s.Put(job+".wasm", module)
				}
			}
			s.Start()
			for _, queue := range []string{"later", "recorded", "durable", "worker"} {
				s.Must("pause", queue)
			}
			for job, want := range map[string]int{"recorded": 2, "durable": 1, "worker": 2} {
				s.AwaitLoaded(job)
				s.Says("send q "+job+" --wait --payload "+job, 0)
				if got := s.Depth(job); got != want {
					t.Errorf("two runs of the %s handler have sent %d messages at once, want %d", job, got, want)
				}
			}
			if got := s.Depth("later"); got != 3 {
				t.Errorf("three messages with two runs each have sent %d messages with their success, want 3", got)
			}
			s.ReplaysAlike("recorded", 2)
			s.Says("send q worker --wait --payload forbidden", 1, "send does not list")
			out, _, _ := s.Do("invoke", s.Plugin("recorded.wasm"), "--payload", "recorded")
			if !strings.Contains(out, "not sent  later") || !strings.Contains(out, "send      recorded") {
				t.Errorf("invoke prints\n%s\nwant that only the message for the queue recorded is sent", out)
			}
		})
	}
}

// Another call would end a durable run in the middle of its transaction, so the message waits for the next flush.
func TestADurableRunSendsInsideItsTransaction(t *testing.T) {
	t.Parallel()
	db := pgtest.Shared(t)
	db.Exec("CREATE TABLE items (n int)")
	s := sitetest.New(t, fmt.Sprintf(`[admin]
listen = "none"
[brokers.b]
driver = "embedded"
[databases.main]
url = %q
[queues.q]
broker = "b"
retry = { base = "10ms" }
[queues.later]
broker = "b"
[handlers.job]
durable = true
sql = "main"
send = ["later"]
`, db.URL))
	s.Restless("the queue later stays paused")
	s.Write("job.js", `export default async (m) => {
  await guesthand.sql("BEGIN");
  await guesthand.sql("INSERT INTO items VALUES (1)");
  guesthand.sendNow({ queue: "later", job: "inside" });
  await guesthand.sql("COMMIT");
  guesthand.sendNow({ queue: "later", job: "after" });
  if (m.attempt === 1) throw new Error("the first run fails");
};`)
	s.BuildFor("job.js", "job")
	s.Must("migrate")
	s.Start()
	s.Must("pause", "later")
	s.AwaitLoaded("job")
	s.Says("send q job --wait", 0)
	if sent, rows := s.Depth("later"), strings.TrimSpace(db.Query("SELECT count(*) FROM items")); sent != 2 || rows != "1" {
		t.Errorf("two runs have sent %d messages and written %s rows, want 2 and 1", sent, rows)
	}
}
