package shipping_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/keys"
)

// sleeper makes a call that depends on the random numbers of its start. So it can go on only if it starts the same way again.
const sleeper = `const drawn = Math.random();
export default async () => {
  guesthand.kv.put("key " + drawn, "begun");
  await new Promise((wake) => setTimeout(wake, 21 * 864e5));
  return "woken";
}`

// withKeys adds a host with a key and old keys. It does not run yet.
func (in *installation) withKeys(key string, old ...string) *member {
	var files []string
	for _, name := range old {
		files = append(files, "'file:"+name+".key'")
	}
	m := in.add(`key = "file:store.key"`, fmt.Sprintf("key = 'file:%s.key'\nold_keys = [%s]", key, strings.Join(files, ", ")),
		"[admin]", "[handlers.sleeper]\ndurable = true\nkv = {}\n[admin]")
	for _, name := range append(old, key) {
		m.Write(name+".key", "this is the "+name+" key of the test")
	}
	return m
}

func (m *member) started() *member {
	m.start()
	return m
}

func (m *member) wakes(id string) {
	m.T.Helper()
	m.Must("promote", "q", id)
	m.Says("runs --wait --timeout 5m --id "+id, 0, "woken")
}

func (m *member) awaitMetric(name string, want float64) {
	m.T.Helper()
	hosttest.Eventually(m.T, sitetest.Patience, fmt.Sprint(name, " to be ", want), func() bool { return m.Metric(name) == want })
}

// asleep returns a host with the key "first", and the ids of durable messages that sleep there.
func (in *installation) asleep(messages int) (m *member, ids []string) {
	m = in.withKeys("first").started()
	m.Write("sleeper.js", sleeper)
	m.Must("build", "sleeper.js", "-o", "sleeper.wasm")
	m.Must("deploy", "sleeper.wasm")
	for i := range messages {
		ids = append(ids, m.SendTo("q", "sleeper", fmt.Sprint(i)))
	}
	hosttest.Eventually(m.T, 5*sitetest.Patience, "the messages to sleep", func() bool { return m.Queue("q").Delayed == messages })
	return m, ids
}

func TestChangingTheKeyWhileNoHostRuns(t *testing.T) {
	t.Parallel()
	in := newInstallation(t, everyStore["postgres"](t))
	original, ids := in.asleep(1)
	original.process.Stop()
	in.withKeys("second").Says("check", sitetest.ExitNotFine, "deployed versions or secrets", "journals or signals")
	in.withKeys("second", "first").Must("rekey")
	in.withKeys("second").started().wakes(ids[0])
}

func TestChangingTheKeyWithEmptyDisks(t *testing.T) {
	t.Parallel()
	in := newInstallation(t, everyStore["nats"](t))
	original, ids := in.asleep(2)
	second := in.withKeys("second", "first")
	second.Says("rekey", sitetest.ExitNotFine, "cannot read the new key")
	in.withKeys("second").Says("check", sitetest.ExitNotFine, "deployed versions or secrets", "journals or signals")
	original.process.Stop()
	first := in.withKeys("first", "second").started()
	second.start()
	second.AwaitHosts(2)
	second.Says("rekey", sitetest.ExitNotFine, "still write with one")
	first.process.Stop()
	second.wakes(ids[0])
	if done := sitetest.Lines[keys.Result](t, second.Must("rekey", "--json"))[0]; !done.Done {
		t.Errorf("rekey has answered %+v, want it to be done", done)
	}
	second.process.Stop()

	last := in.withKeys("second").started()
	last.wakes(ids[1])
	last.Must("status")
	last.awaitMetric("guesthand_wrong_key", 0)
	last.Write("second.key", "a key with which the host was not started")
	last.Says("rekey", sitetest.ExitNotFine, "restart it")
}

func TestMessagesWaitForTheRightKey(t *testing.T) {
	t.Parallel()
	in, right, _, _ := withTwoVersions(t, everyStore["nats"](t))
	right.ExpectError(notAuthenticated)
	right.process.Stop()
	wrong := in.add(`lease = "5s"`, "lease = '5s'\nunknown_job = { wait = '1s', tries = 1 }")
	wrong.Write("store.key", "a key that the store does not have")
	wrong.start()
	wrong.SendTo("q", "work", "waits")
	wrong.SendTo("q", "unknown", "dies")
	hosttest.Eventually(t, sitetest.Patience, "a dead letter", func() bool { return len(wrong.Dead("q")) > 0 })
	wrong.awaitMetric("guesthand_wrong_key", 1)
	wrong.Says("status", sitetest.ExitNotFine, "cannot read with [store] key")
	wrong.Says("rekey", sitetest.ExitNotFine, "cannot read 1 value")
	wrong.process.Stop()
	right.start()
	hosttest.Eventually(t, sitetest.Patience, "the run of the message", func() bool { return len(in.runsOf("waits")) > 0 })
}

func TestDownloadAndMetricsOfVersions(t *testing.T) {
	t.Parallel()
	in, m, first, second := withTwoVersions(t, everyStore["redis"](t))
	m.ExpectError("plugin refused")
	m.Must("versions", "work", "--download", "1", "-o", "old/work.wasm")
	if got, err := os.ReadFile(filepath.Join(m.Dir, "old/work.wasm")); string(got) != string(first) {
		t.Errorf("the download has %d bytes (%v), want the %d of version 1", len(got), err, len(first))
	}
	m.Says("versions work --download 2", sitetest.ExitNotFine, "work.wasm is not replaced")
	m.awaitMetric(`guesthand_store_entries{place="b",store="versions"}`, 2)
	m.awaitMetric(`guesthand_store_refused_total{place="b",store="journals"}`, 0)
	if m.Metric(`guesthand_store_bytes{place="b",store="modules"}`) == 0 {
		t.Error("the store of modules shows as empty")
	}

	pinned := in.join("[handlers.work]", "[handlers.work]\nsha256 = '"+sha256Of(second)+"'")
	pinned.awaitServing("work", second)
	m.awaitMetric("guesthand_versions_differ", 0)
	m.deploySays("work", numbered(t, succeeds, 3), sitetest.ExitNotFine, "sha256")
	m.awaitMetric("guesthand_versions_differ", 1)
	pinned.process.Stop()
	m.awaitMetric("guesthand_versions_differ", 0)

	m.Write("work.wasm", string(numbered(t, succeeds, 4)))
	m.Do("deploy", "work.wasm", "--canary", "10%", "--timeout", "2s") // the canary outlives the command
	hosttest.Eventually(t, sitetest.Patience, "the metric of the canary", func() bool {
		text, err := m.Get("/metrics")
		return err == nil && strings.Contains(text, `guesthand_canary{handler="work"} 1`)
	})
}

func TestRemovedCustomersMessagesKeepTheName(t *testing.T) {
	t.Parallel()
	m := newInstallation(t, everyStore["redis"](t)).join("[admin]", "[plans.basic]\n[admin]")
	m.Write("sync.wasm", string(sitetest.Lettered(t, 'A')))
	const deploy = "deploy sync.wasm --plan basic --customer "
	m.Says(deploy+"acme", 0)
	id := strings.TrimSpace(m.Must("send", "q", "sync", "--delay", "1h"))
	m.Must("remove", "sync")
	m.Says(deploy+"globex", sitetest.ExitNotFine, "still has waiting messages")
	m.Must("cancel", "q", id)
	m.Says(deploy+"globex", 0)
}
