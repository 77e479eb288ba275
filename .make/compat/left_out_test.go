package compat_test

import (
	"path/filepath"
	"strings"
	"testing"
)

// A deploy through the store names a host of a release without such deploys as left out, and that host goes on serving its file.
func TestDeployLeavesReleaseOut(t *testing.T) {
	t.Parallel()
	type handler struct{ Job, Digest string }
	config := startBroker(t, "redis") + mixedConfig
	shared := strings.Replace(config, "[store]", "[store]\nhandlers = true", 1)
	files := map[string][]byte{"job": []byte(lettered(t, "A"))}
	old := older.start(t, newSite(t, config, files))
	name := items[struct{ Worker string }](t, old, "/v1/hosts")[0].Worker
	before := items[handler](t, old, "/v1/handlers")[0]
	deployer := current.start(t, newSite(t, shared, files))
	follower := current.start(t, newSite(t, shared, files))
	seeEachOther(t, old, deployer, follower)

	writeFile(t, filepath.Join(deployer.dir, "job.wasm"), lettered(t, "B"))
	out := current.run(t, deployer.dir, "deploy", "job.wasm")
	want := "host " + name + " is left out: it runs an older guesthand"
	if out.status != 0 || !strings.Contains(out.stderr, want) {
		t.Errorf("deploy: status %d, want 0 and %q in\n%s%s", out.status, want, out.stdout, out.stderr)
	}
	expect(t, "the handler of the release", items[handler](t, old, "/v1/handlers")[0], before)
	deployed := items[handler](t, follower, "/v1/handlers")[0]
	expect(t, "the follower has the deployer's handler", deployed, items[handler](t, deployer, "/v1/handlers")[0])
	expect(t, "the follower has the release's handler", deployed == before, false)
}
