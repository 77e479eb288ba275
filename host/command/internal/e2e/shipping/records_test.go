package shipping_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// These tests change the store behind the backs of the hosts.

const notAuthenticated = "not authenticated with [store] key"

// recordKey returns the key of the value that has a job's record.
func recordKey(job string) string { return "records." + record.Key(job)[:2] }

// withTwoVersions returns a running host that has deployed the versions 1 and 2 of its job.
func withTwoVersions(t *testing.T, store storeServer) (in *installation, m *member, first, second []byte) {
	t.Helper()
	in = newInstallation(t, store)
	m = in.join()
	first = numbered(t, succeeds, 1)
	second = numbered(t, succeeds, 2)
	m.deploy("work", first)
	m.deploy("work", second)
	return in, m, first, second
}

func TestHostWithAnotherKey(t *testing.T) {
	t.Parallel()
	in, m, _, second := withTwoVersions(t, postgresStore(pgtest.Shared(t)))
	m.ExpectError(notAuthenticated)
	stranger := in.add()
	stranger.Write("store.key", "a key that the other host does not have")
	stranger.start()
	stranger.awaitProblem("work", notAuthenticated)

	stranger.deploySays("fresh", sitetest.Lettered(t, 'B'), sitetest.ExitNotFine, "it has another [store] key")
	m.awaitProblem("fresh", notAuthenticated)
	stranger.deploySays("work", numbered(t, succeeds, 3), sitetest.ExitNotFine, "give all hosts the same key first")
	stranger.process.Stop()

	m.serves("work", second)
	in.runsOn(m, 2)
	if got := m.Digest("fresh"); got != "" {
		t.Errorf("the job of the host with another key is served by %s, want nothing", got)
	}
	in.join().awaitServing("work", second)
}

func TestEditedRecords(t *testing.T) {
	t.Parallel()
	in, m, _, second := withTwoVersions(t, everyStore["redis"](t))
	m.ExpectError(notAuthenticated, "the store had")
	board := in.bucket(catalog.BucketName)
	genuine := board.get(recordKey("work"))
	edited := strings.NewReplacer(`"serving":2`, `"serving":1`, `"revision":`, `"revision":1`).Replace(string(genuine))
	board.put(recordKey("work"), []byte(edited))
	board.put(recordKey("fresh"), bytes.ReplaceAll(genuine, []byte(`"work"`), []byte(`"fresh"`)))

	m.awaitProblem("work", notAuthenticated)
	m.awaitProblem("fresh", notAuthenticated)
	late := in.join()
	late.awaitServing("work", second)
	late.awaitProblem("fresh", notAuthenticated)
	for _, host := range in.members {
		host.serves("work", second)
		if got := host.Digest("fresh"); got != "" {
			t.Errorf("the forged job is served by %s, want nothing", got)
		}
	}
	in.runsOn(m, 2)

	m.Must("remove", "fresh")
	m.deploy("work", numbered(t, succeeds, 3))
	m.Must("status")
}

func TestOlderStateIsNotFollowed(t *testing.T) {
	t.Parallel()
	in, m, _, _ := withTwoVersions(t, everyStore["nats"](t))
	m.ExpectError("the store had")
	board := in.bucket(catalog.BucketName)
	older := board.get(recordKey("work"))
	newest := numbered(t, succeeds, 3)
	m.deploy("work", newest)
	awaitRepair := func() {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "the newest record in the store", func() bool {
			return bytes.Contains(board.get(recordKey("work")), []byte(`"serving":3`))
		})
		m.awaitProblem("work", "an older record")
		in.runsOn(m, 3)
	}

	board.put(recordKey("work"), older)
	awaitRepair()
	m.process.Stop()
	board.put(recordKey("work"), older)
	m.start()
	awaitRepair()
	in.join().awaitServing("work", newest)
}

func TestLostStoreIsFilledAgain(t *testing.T) {
	t.Parallel()
	in, m, first, second := withTwoVersions(t, redisStore(redistest.Start(t, "appendonly no")))
	m.ExpectError("the broker has lost data", "the store had")
	m.ExpectOutage()
	other := sitetest.Lettered(t, 'B')
	m.deploy("other", other)
	in.store.process.Kill()
	in.store.process.Restart()

	// The host writes modules and records back independently, so either can come first.
	in.awaitPieces([][]byte{first, second, other}, nil)
	board := in.bucket(catalog.BucketName)
	hosttest.Eventually(t, sitetest.Patience, "both records in the store", func() bool {
		return board.get(recordKey("work")) != nil && board.get(recordKey("other")) != nil
	})
	m.process.Stop()
	late := in.join()
	late.awaitServing("work", second)
	late.awaitServing("other", other)
	late.Must("rollback", "work")
	in.runsOn(late, 1)
}

func TestDamagedPieceNeverRuns(t *testing.T) {
	t.Parallel()
	in, m, first, second := withTwoVersions(t, postgresStore(pgtest.Shared(t)))
	m.ExpectError("plugin refused")
	stored := in.bucket(modules.BucketName)
	stored.put(pieceKeys(t, second)[1], stored.get(pieceKeys(t, first)[1])) // a module that would load

	late := in.join()
	late.awaitProblem("work", "missing or damaged")
	if got := late.Digest("work"); got != "" {
		t.Fatalf("the job with a damaged piece is served by %s, want nothing", got)
	}
	m.deploy("work", second)
	late.serves("work", second)
	late.Must("status")
}

func TestPinnedHostKeepsItsVersion(t *testing.T) {
	t.Parallel()
	in, free, _, second := withTwoVersions(t, everyStore["nats"](t))
	free.ExpectError("plugin refused")
	pinned := in.join("[handlers.work]", "[handlers.work]\nsha256 = '"+sha256Of(second)+"'")
	pinned.awaitServing("work", second)
	v, err := pinned.versions()
	if err != nil {
		t.Fatal(err)
	}

	third := numbered(t, succeeds, 3)
	pinned.deploySays("work", third, sitetest.ExitNotFine, "sha256")
	free.serves("work", second)
	free.deploySays("work", third, sitetest.ExitNotFine, "host "+v.Hosts[0].Worker+" refuses", "sha256")
	free.serves("work", third)
	pinned.serves("work", second)

	free.process.Stop()
	pinned.restart()
	pinned.awaitServing("work", second)
	pinned.awaitProblem("work", "sha256")
	in.runsOn(pinned, 2)
}

func TestNewKeyKeepsTheHandlers(t *testing.T) {
	t.Parallel()
	const key = "the new key of all hosts in this test"
	in, _, _, second := withTwoVersions(t, everyStore["redis"](t))
	in.members[0].ExpectError("[store] key")
	in.join().awaitServing("work", second)
	for _, m := range in.members {
		m.Write("store.key", key)
		m.restart()
		m.awaitServing("work", second)
	}
	late := in.add()
	late.Write("store.key", key)
	late.start()
	late.awaitServing("work", second)
	late.Must("rollback", "work")
	in.runsOn(late, 1)
	late.Must("status")
}
