package natsdriver_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func permitting(t *testing.T, permissions string) *natstest.Server {
	t.Helper()
	return natstest.StartWith(t, natstest.Options{Config: "accounts { A { jetstream { max_file: 8M }, " +
		"users: [{user: u, password: p, permissions: {\n" + permissions + "\n}}] } }\nno_auth_user: u"})
}

func TestMissingPermissionIsNamed(t *testing.T) {
	t.Parallel()
	d := openURL(t, natsdriver.Options{URL: permitting(t, `publish: { deny: ["$JS.API.STREAM.INFO.*"] }`).URL})
	eventually(t, "the error names the subject", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := d.OpenQueue(ctx, drivers.QueueOptions{Name: "q", Create: true})
		return err != nil && strings.Contains(err.Error(), `"$JS.API.STREAM.INFO.guesthand_q"`)
	})
}

func TestDocumentedPermissions(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/brokers/nats.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "### Permissions")
	log, ctx := &queuetest.Log{}, t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil || strings.Contains(log.String(), "Violation") {
			t.Fatalf("%v\n%s", err, log)
		}
	}
	d := openURL(t, natsdriver.Options{URL: permitting(t, strings.Split(section, "```")[1]).URL, Logger: log.Logger()})
	q := openQueue(t, d, drivers.QueueOptions{Fair: true})
	send(t, q, drivers.Message{ID: "dead"}, drivers.Message{ID: "late"}, drivers.Message{Subqueue: "a"})
	ds := receive(t, q, 2)
	settle(t, q, bury(ds[0]), drivers.Settlement{Delivery: ds[1], Verdict: drivers.Requeue, Delay: time.Hour})
	from, err := q.(drivers.Subqueues).ReceiveFrom(ctx, map[string]int{"a": 1})
	must(err)
	_, err = q.Counts(ctx)
	must(err)
	queuetest.SettleAll(t, q, drivers.Ack, from["a"]...)
	_, err = q.(drivers.Finder).DropWaiting(ctx, "late")
	must(err)
	dead, err := q.(drivers.DeadLetters).ListDead(ctx, "", 1)
	must(err)
	must(q.(drivers.DeadLetters).ReplayDead(ctx, dead[0].Entry))
	b, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: "b"})
	must(err)
	must(b.Create(ctx, []byte("k"), nil, 0))
	_, _, err = b.(drivers.KeyLister).ListKeys(ctx, nil, "", 0)
	must(err)
	must(b.Delete(ctx, []byte("k")))
	_, _, err = b.(drivers.KeyLister).ListKeys(ctx, nil, "", 0)
	must(err)
	for _, name := range []string{"guesthand.handlers", "guesthand.modules"} {
		b, err = d.OpenBucket(ctx, drivers.BucketOptions{Name: name, MaxBytes: 1 << 20, Expendable: true, LeaveRoom: true})
		must(err)
		must(b.Put(ctx, []byte("k"), nil, time.Hour))
		must(b.(drivers.Clearer).Clear(ctx))
	}
	_, err = d.Replicate(ctx, true)
	must(err)
}

// Only the reserve needs the list of streams, so a queue works without that permission.
func TestReserveIsForbidden(t *testing.T) {
	t.Parallel()
	log := &queuetest.Log{}
	q := opened(t, permitting(t, `publish: { deny: ["$JS.API.STREAM.NAMES"] }`), natsdriver.Options{Logger: log.Logger()},
		drivers.QueueOptions{})
	if !strings.Contains(log.String(), "holds no room back") {
		t.Errorf("the driver has not given up the reserve:\n%s", log)
	}
	queuetest.SendIDs(t, q, "1")
	settle(t, q, bury(receive(t, q, 1)[0]))
}
