package shipping_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

func sharing(t *testing.T) *fleet {
	t.Parallel()
	return &fleet{t: t, shared: true}
}

func TestADeployReachesAllHosts(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.drop('A')
	b.drop('X')
	a.deploy('B')
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	checktest.Equal(t, "the other host's version", b.letter(), 'B')
	late := f.join("")
	late.await('B')
	late.rollBack("") // to a file of the first host
	checktest.Equal(t, "the hosts", late.settled(), "ready, ready, ready")
	checktest.Equal(t, "the versions", []byte{a.letter(), b.letter(), late.letter()}, []byte("AAA"))

	checktest.Equal(t, "the troubles with a file from before", b.Troubles(), nil)
	hosttest.Install(t, b.file(""), "job", lettered(t, 'Y'))
	hosttest.Eventually(t, patience, "a trouble", func() bool { return strings.Contains(fmt.Sprint(b.Troubles()), "is ignored") })
	checktest.Equal(t, "the version beside a new file", b.letter(), 'A')
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{UseFile: true}))(t)
	b.await('Y')
	late.await(0)
}

func TestACanaryOfTheServingVersionReachesAllHosts(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.drop('A')
	checktest.Equal(t, "the canary", a.canary('A', record.Rules{Percent: 10}).Canary, "")
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	checktest.Equal(t, "the other host's version", b.letter(), 'A')
}

func TestAHostWithAWrongKeyReplacesNoRecord(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	f.key = "a mistyped key"
	b := f.join("")
	wantError(t, "a deploy with the wrong key", errorOf(b.try('B', shipping.Upload{})), shipping.ErrConflict, "another [store] key")
	a.deploy('C')
	checktest.Equal(t, "the hosts", a.settled(), "ready, refused it has another [store] key")
	a.stop()
	b.deploy('B')
	b.await('B')
}

func TestOtherHostsAreLeftOutWithoutTheKey(t *testing.T) {
	f := &fleet{t: t}
	a := f.join("")
	f.join("")
	a.deploy('A')
	checktest.Equal(t, "the hosts", a.settled(), "ready, left-out a deploy reaches other hosts only with handlers = true under [store]")
	checktest.Equal(t, "the size of the store", f.board.Size()+f.modules.Size(), 0)
}

func TestAHostThatRefuses(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	pin := fmt.Sprintf("[handlers.job]\nsha256 = %q", a.deploy('A').Digest)
	pinned := f.join(pin)
	a.settled()
	a.canary('B', record.Rules{Percent: 10})
	hosttest.Eventually(t, patience, "the canary to end", func() bool { return a.versions().Canary.State == record.Rejected })
	if reason := a.versions().Canary.Reason; !strings.Contains(reason, "refuses it: the file's sha256") {
		t.Errorf("the canary has ended because %q, want the pin", reason)
	}
	a.deploy('B')
	if got := a.settled(); !strings.HasPrefix(got, "ready, refused the file's sha256") {
		t.Errorf("the hosts are %q, want that the second refuses", got)
	}
	checktest.Equal(t, "its version", pinned.letter(), 'A')
	pinned = pinned.restart(pin)
	pinned.await('A')
	pinned.restart("").await('B')
}

func TestOneOfTwoDeploysWins(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.deploy('A')
	var first sync.Once
	f.modules.Hook(func(call, _ string) (err error) {
		if call == "put" {
			first.Do(func() { f.modules.Hook(nil); _, err = b.try('C', shipping.Upload{}) })
		}
		return err
	})
	wantError(t, "the slower deploy", errorOf(a.try('B', shipping.Upload{})), shipping.ErrConflict, "was faster")
	a.await('C')
}

func TestWithoutTheStore(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.deploy('A')
	a.settled()
	away := func(string, string) error { return errors.New("no route") }
	f.board.Hook(away)
	f.modules.Hook(away)
	b = b.restart("")
	b.await('A')
	if _, err := b.try('B', shipping.Upload{}); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("Deploy() failed with %v, want that nothing was changed", err)
	}
	checktest.Equal(t, "what Versions() lacks", b.versions().Incomplete, "no route")
	f.board.Hook(nil)
	f.modules.Hook(nil)
	a.deploy('B')
	b.await('B')
}

func TestAHostRetriesAModuleThatItCouldNotFetch(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	whole := f.modules.Snapshot()
	f.modules.Restore(nil)
	f.modules.Limit(1) // so that the first host cannot write the module back
	f.join("")
	hosttest.Eventually(t, patience, "the host to say why it waits", func() bool {
		return strings.Contains(fmt.Sprint(a.versions().Hosts), "loading read version 1: a part of it is missing")
	})
	f.modules.Restore(whole)
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
}

func TestHostsFillAnEmptiedStore(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	a.deploy('B')
	f.modules.Restore(nil)
	f.board.Restore(nil)
	late := f.join("")
	late.await('B')
	hosttest.Eventually(t, patience, "a rollback to work", func() bool { return errorOf(late.Rollback(t.Context(), "job", shipping.Name{Any: "1"}, "")) == nil })
	a.await('A')
}

func TestAHostWritesLostModulesBack(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	a.stop()
	f.modules.Restore(nil)
	a.restart("")
	f.join("").await('A')
}

func TestAFullStore(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	a.deploy('B')
	size := f.modules.Size()
	f.modules.Limit(size + 60) // enough for the list of a module
	wantError(t, "Deploy()", errorOf(a.try('C', shipping.Upload{})), drivers.ErrQuota, "no room")
	checktest.Equal(t, "the serving version", a.versions().Serving, 2)
	a.rollBack("")
	a.await('A')
	hosttest.Eventually(t, patience, "the refused module to be collected", func() bool { return f.modules.Size() == size })

	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	hosttest.Eventually(t, patience, "all modules to be deleted", func() bool {
		files, err := os.ReadDir(filepath.Join(a.dir, "data", "versions", "pieces"))
		return f.modules.Size() == 0 && err == nil && len(files) == 0
	})
}

func TestANewHostFindsAnEarlierVersion(t *testing.T) {
	const durable = "[handlers.job]\ndurable = true"
	f := sharing(t)
	a := f.join(durable)
	first := a.deploy('A')
	a.deploy('B')
	late := f.join(durable)
	late.await('B')
	p, _ := late.Plugins.Acquire("job")
	defer p.Release()
	earlier := checktest.Must(late.Plugins.Earlier(t.Context(), p, first.Digest))(t)
	defer earlier.Release()
	checktest.Equal(t, "its digest", earlier.Digest(), first.Digest)
	wantError(t, "Earlier()", errorOf(late.Plugins.Earlier(t.Context(), p, "0000")), plugindir.ErrNoVersion, "")
}

func TestAPinnedHostFetchesNoOtherVersion(t *testing.T) {
	const durable = "[handlers.job]\ndurable = true"
	f := sharing(t)
	a := f.join(durable)
	first := a.deploy('A')
	pinned := f.join(durable + "\nsha256 = '" + a.deploy('B').Digest + "'")
	pinned.await('B')
	wantError(t, "Earlier()", pinned.loadEarlier(first.Digest), plugindir.ErrNoVersion, "")
}

func TestAnEarlierVersionIsFoundAfterAReturnToTheFile(t *testing.T) {
	h := sharing(t).join("[handlers.job]\ndurable = true")
	h.drop('A')
	deployed := h.deploy('B')
	h.await('B')
	checktest.Must(h.Remove(t.Context(), "job", shipping.Removal{UseFile: true}))(t)
	h.await('A')
	checktest.OK(t, "Earlier()", h.loadEarlier(deployed.Digest))
}

// loadEarlier loads a version as a durable message would.
func (h *host) loadEarlier(digest string) error {
	p, _ := h.Plugins.Acquire("job")
	defer p.Release()
	earlier, err := h.Plugins.Earlier(h.t.Context(), p, digest)
	if err == nil {
		earlier.Release()
	}
	return err
}

func TestDeployLaterShowsItsEndInTheStatus(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		ends := func(module []byte) (s plugindir.Status) {
			hosttest.Eventually(t, patience, "the deploy to begin", func() bool {
				return h.DeployLater(shipping.Upload{Job: "job", Module: bytes.NewReader(module), Token: "ci"}, ownership.Scope{}) == nil
			})
			hosttest.Eventually(t, patience, "the deploy to end", func() bool { s = h.Plugins.Status()[0]; return !s.Pending })
			return s
		}
		good := ends(lettered(t, 'A'))
		checktest.Equal(t, "the state", good.State, plugindir.Ready)
		bad := ends([]byte("\x00asm\x01\x00\x00\x00"))
		if bad.Digest != good.Digest || bad.Error == "" || bad.RefusedDigest == "" {
			t.Errorf("after a damaged module, the status is %+v, want the old version with an error", bad)
		}
		checktest.Equal(t, "the versions", describe(h.versions()), "1 after 0 of: 1 ci")
	})
}

func TestAPassingErrorLosesNoEarlierVersion(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.drop('A')
	a.drop('B')
	oldest, away := pieces.Cut(lettered(t, 'A')).ID, errors.New("no route")
	f.modules.Hook(func(_, key string) error { return map[string]error{oldest: away}[key] })
	wantError(t, "the first deploy", errorOf(a.try('C', shipping.Upload{})), away, "")
	f.modules.Hook(nil)
	a.deploy('C')
	checktest.Equal(t, "the versions", describe(a.versions()), "3 after 2 of: 3 ci label C, 2, 1")
}

func TestAVersionThatCannotBeReadNowIsNotRefused(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	a.deploy('B')
	a.stop() // so that it cannot write a lost module back
	oldest, answer := pieces.Cut(lettered(t, 'A')).ID, errors.New("no route")
	answerWith := func(err error) {
		f.modules.Hook(func(_, key string) error { return map[string]error{oldest: err}[key] })
	}
	answerWith(answer)
	late := f.join("")
	late.await('B')
	rollBack := func() error { return errorOf(late.Rollback(t.Context(), "job", shipping.Name{}, "ops")) }
	wantError(t, "a rollback while the store is away", rollBack(), answer, "nothing was changed")
	answerWith(drivers.ErrNotFound)
	wantError(t, "a rollback to a lost module", rollBack(), shipping.ErrRefused, "deploy its module again")
	f.modules.Hook(nil)
	checktest.OK(t, "a rollback when the store is back", rollBack())
	late.await('A')
}
