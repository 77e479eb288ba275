package capabilities_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func (o ordinary) progress(t *testing.T) {
	o.expect(t, "fresh", "progress 40 /tmp", "from 0 to 1")
	for _, job := range []string{"fresh", "worker"} {
		sender := o.Launch(o.Command("send", "q", job, "--payload", "progress 0.4 /srv/out/go-"+job, "--wait"))
		sender.WaitFor("] 40% 4 of 10 rows")
		o.Write("out/go-"+job, "")
		if status := sender.Wait(); status != 0 {
			t.Errorf("%s: send ended with status %d: %s", job, status, sender.All())
		}
	}
}

// One host runs the message, and another shows how far it is.
func TestProgressAcrossHosts(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	common := sitetest.EveryBroker["redis"].Start(t) + "\n[admin]\nlisten = %q\n[queues.%s]\nbroker = 'b'\nconcurrency = 1\n"
	runs := sitetest.New(t, fmt.Sprintf(common, "none", "q")+"[handlers.job]\ntimeout = '10m'\nsecrets = { T = 'file:token' }")
	shows := sitetest.New(t, fmt.Sprintf(common, address, "other"))
	runs.Write("token", "open-sesame-4711")
	runs.Put("job.wasm", guest.JavaScript("job.js", []byte(`export default async (m) => {
		if (m.text) guesthand.progress(0.25, m.text + guesthand.secret("T") + "x".repeat(1000));
		console.log("has begun");
		await new Promise((wake) => setTimeout(wake, 500e3));
	}`)))
	host := runs.Start()
	shows.Start()
	shows.AwaitHosts(2)
	runs.AwaitLoaded("job")

	id := runs.SendTo("q", "job", "<b>rows</b> ")
	hosttest.Eventually(t, sitetest.Patience, "a report on the other host", func() bool {
		p := progressOf(shows, id)
		return p != nil && *p.Fraction == 0.25 && len(p.Text) <= 256
	})
	t.Run("page", func(t *testing.T) {
		b := sitetest.Browse(t, "http://"+address+"/#/waiting")
		b.Sees("25%", "<b>rows</b>")
		b.Follow("\u2026" + sitetest.Tail(id))
		b.Sees("It has been running", "25%", "<b>rows</b> [secret.T]")
		b.Until(`document.querySelector('main progress').value === 0.25`)
	})
	runs.Must("cancel", "q", id)

	next := runs.SendTo("q", "job", "")
	host.WaitForCount("has begun", 2)
	if p := progressOf(runs, next); p != nil {
		t.Errorf("the slot's next message has the progress %q, want none", p.Text)
	}
	runs.Must("cancel", "q", next)
}

func TestProgressBeforeTheCommit(t *testing.T) {
	t.Parallel()
	s, _ := sitetest.NewDatabaseSite(t, "CREATE TABLE notes (note text)",
		"[handlers.job]\nsql = { database = 'main', transaction = true }\ntimeout = '10m'\n")
	s.Put("job.wasm", guest.JavaScript("job.js", []byte(`export default async () => {
		await guesthand.sql("INSERT INTO notes VALUES ('first')");
		guesthand.progress(0.5, "one row");
		await new Promise((wake) => setTimeout(wake, 500e3));
	}`)))
	s.Start()
	s.AwaitLoaded("job")
	id := s.SendTo("q", "job", "")
	hosttest.Eventually(t, sitetest.Patience, "a report from the open transaction", func() bool {
		p := progressOf(s, id)
		return p != nil && p.Text == "one row"
	})
	s.Must("cancel", "q", id)
}

func progressOf(s *sitetest.Site, id string) *engine.Progress {
	text, err := s.Get("/v1/messages/" + id)
	if err != nil {
		s.T.Fatal(err)
	}
	if now := sitetest.Lines[admin.Fate](s.T, text)[0].Now; now != nil {
		return now.Progress
	}
	return nil
}
