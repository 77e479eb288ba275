package shipping_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func TestDeployToARestoredStoreKeepsNumbersApart(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	board, modules := f.board.Snapshot(), f.modules.Snapshot()
	a.deploy('B')
	a.deploy('C')
	a.stop()
	f.board.Restore(board)
	f.modules.Restore(modules)
	b := f.join("")
	checktest.Equal(t, "the number of the next deploy", b.deploy('D').Version, 2)

	a = a.restart("")
	a.await('D')
	list := func(h *host) (text string) {
		for _, v := range h.versions().Versions {
			text += fmt.Sprintf("%d %s, ", v.Number, v.Label)
		}
		return text
	}
	checktest.Equal(t, "the versions", list(b), "5 label D, 4 label B, 3 label C, 1 label A, ")
	checktest.Equal(t, "the versions of the other host", list(a), list(b))
	checktest.Equal(t, "the serving version", b.versions().Serving, 5)
	hosttest.Eventually(t, patience, "the lost module", func() bool { return errorOf(b.Module(t.Context(), "job", "4")) == nil })
}

func TestHostsReportAgainToARestoredStore(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	backup := f.board.Snapshot() // it has the record, but no report of the next host
	f.join("")
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	f.board.Restore(backup)
	checktest.Equal(t, "the hosts after the restore", a.settled(), "ready, ready")
}

func TestNewHostAsksForEvictedModules(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	for range 2 { // a host looks for lost modules by itself after its start
		f.modules.Restore(nil)
		late := f.join("")
		late.await('A')
		late.stop()
	}
}

func TestRemovedHandlerDoesNotComeBack(t *testing.T) {
	f := planning(t)
	a := f.join("")
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	backup := f.board.Snapshot()
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	bucket := <-a.cleared
	f.board.Restore(backup)
	checktest.Equal(t, "the values that are deleted again", <-a.cleared, bucket)
	checktest.Equal(t, "the version of a new host", f.join("").versions().Serving, 0)
	checktest.Equal(t, "the number of troubles", len(a.Troubles()), 1)
}

func TestNameOfARemovedHandler(t *testing.T) {
	f := planning(t)
	a := f.join("")
	remove := func() { checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t) }
	site := stagetest.New(t, "", "")
	site.Host.Past.Finder = a.Owners.Finder()
	sentAt := func(at time.Time) *stage.Answer {
		attempt := site.Attempt(drivers.Delivery{Job: "job", EnqueuedAt: at})
		attempt.Handler = new(a.Plugins.Handlers()["job"])
		checktest.Equal(t, "the need of the stage", stagetest.Needed(attempt, a.Owners.Stage()) == 1, attempt.Handler.Plan != "")
		return a.Owners.Stage().BeforeAdmission(t.Context(), attempt)
	}
	early := time.Now().Add(-time.Minute)
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	remove()
	f.leftover = "dead letters"
	wantError(t, "a deploy for another customer", errorOf(a.try('B', shipping.Upload{Plan: "basic", Customer: "globex"})),
		shipping.ErrRefused, "still has dead letters")
	a.deployInPlan('B', shipping.Upload{Customer: "acme"})
	a.await('B')
	stagetest.GoesOn(t, "an earlier message of the same customer", sentAt(early))

	remove()
	f.leftover = ""
	a.deployInPlan('C', shipping.Upload{Customer: "globex"})
	a.await('C')
	stagetest.GoesOn(t, "a new message", sentAt(time.Now()))
	checktest.Equal(t, "a message of the other customer", sentAt(early),
		stage.EndAs(stage.DeadLetter("the message was sent while the job's name belonged to another customer")))
}

func TestNameOfAFileOnAnotherHost(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	b.drop('A')
	b = b.restart("[handlers.configured]")
	for _, job := range []string{"job", "configured"} {
		_, err := a.Deploy(t.Context(), shipping.Upload{Job: job, Plan: "basic", Module: bytes.NewReader(lettered(t, 'B'))})
		wantError(t, "a deploy of "+job, err, shipping.ErrRefused, "without a plan on host")
	}
	b.stop()
	a.deployInPlan('B', shipping.Upload{})
	checktest.Equal(t, "the number of troubles of the host with the file", len(b.restart("").Troubles()), 1)
}

func TestDownload(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		a := f.join("")
		checktest.Must(a.try('A', shipping.Upload{Label: "2", Sidecar: []byte("timeout = '3s'")}))(t)
		checktest.Must(a.try('B', shipping.Upload{Label: "next", Sidecar: []byte{}}))(t)
		for version, letter := range map[string]byte{"1": 'A', "2": 'B', "next": 'B'} {
			checktest.Equal(t, "the module of "+version, checktest.Must(a.Module(t.Context(), "job", version))(t), lettered(t, letter))
		}
		checktest.Equal(t, "the sidecar", string(checktest.Must(a.Sidecar(t.Context(), "job", "1"))(t)), "timeout = '3s'")
		checktest.Equal(t, "no sidecar", len(checktest.Must(a.Sidecar(t.Context(), "job", "2"))(t)), 0)
		wantError(t, "another version", errorOf(a.Module(t.Context(), "job", "3")), drivers.ErrNotFound, "has no version")
		limited := shipping.Within(t.Context(), ownership.Scope{Token: "ci", Plans: []string{"basic"}})
		wantError(t, "a token for plans", errorOf(a.Module(limited, "job", "1")), ownership.ErrForbidden, "belongs to others")
	})
}

func TestSidecarWithSecretsIsNotDownloaded(t *testing.T) {
	a := (&fleet{t: t}).join("trust_sidecars = true")
	checktest.OK(t, "writing the secret", os.WriteFile(a.dir+"/secret", []byte("sesame"), 0o600))
	checktest.OK(t, "writing the sidecar", os.WriteFile(a.file("job.toml"), []byte("secrets = { KEY = 'file:"+a.dir+"/secret' }"), 0o600))
	a.drop('A')
	wantError(t, "Sidecar()", errorOf(a.Sidecar(t.Context(), "job", "1")), shipping.ErrRefused, "may have secrets")
}

func TestFullStoreOfVersionsShows(t *testing.T) {
	a := sharing(t).join("")
	checktest.Equal(t, "the problems", len(a.stores.Problems()), 0)
	r := record.Record{Job: "job"}
	for i := range record.Kept + 5 {
		r.Add(record.Version{Digest: fmt.Sprint(i)})
	}
	a.TrimAfterDeploy(t.Context(), &r, record.Kept)
	checktest.Equal(t, "the problems after an ordinary deploy", len(a.stores.Problems()), 0)
	a.TrimAfterDeploy(t.Context(), &r, 3)
	checktest.Equal(t, "the versions that a tight store has dropped", a.stores.Problems()[0].Count, record.Kept-3)
}

func TestValuesOfAnEarlierOwnerDoNotComeBack(t *testing.T) {
	f := planning(t)
	a := f.join("")
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	backup := f.board.Snapshot()
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	bucket := <-a.cleared
	a.deployInPlan('B', shipping.Upload{Customer: "bolt"})
	f.board.Restore(backup)
	checktest.Equal(t, "the values that are deleted again", <-a.cleared, bucket)
}
