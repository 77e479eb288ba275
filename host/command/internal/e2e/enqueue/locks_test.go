package enqueue_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// checkLocks shows that the lock of a unique job follows what the host has done with the job, and not what a run believes.
func checkLocks(t *testing.T, app application) {
	isRiver := app.library == "river"
	w := newWorld(t, app.library)
	if isRiver { // the program creates River's tables
		c := app.ownWorker()
		c.Env = append(append(os.Environ(), "SEED=1", "DATABASE_URL="+w.db.URL), w.settings...)
		own := sitetest.New(t, "").Launch(c)
		w.awaitCut(own)
		own.Kill()
	}
	var s *sitetest.Site
	order := func(fields string, status int, want string) {
		t.Helper()
		s.Says("send rows order --wait --payload {"+fields+"}", status, want)
	}
	settled := func(deadLetters int) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "the end of the unique job", func() bool {
			return s.Drained("followups") && len(s.Dead("followups")) == deadLetters
		})
	}

	s = w.site(app, `"main"`, "2m")
	s.Restless("the jobs for later stay")
	host := s.Start()
	s.AwaitLoaded("app")
	order(`"Name":"done"`, 0, "duplicate=false")
	settled(0)
	order(`"Name":"spoilt","Spoilt":true`, 0, "duplicate=false")
	settled(1)
	if isRiver { // a completed job keeps its lock, and a discarded one does not
		order(`"Name":"done"`, 0, "duplicate=true")
		order(`"Name":"spoilt"`, 0, "duplicate=false")
		order(`"Name":"committed","InTx":true`, 0, "has run")
	} else { // an archived task keeps its id, and a completed one does not
		order(`"Name":"done"`, 0, "duplicate=false")
		order(`"Name":"spoilt"`, 0, "duplicate=true")
	}
	settled(1)
	order(`"Name":"left","Later":true,"Refused":true`, 1, "went on after a refusal")
	order(`"Name":"left","Later":true`, 0, "duplicate=true")
	if waiting := s.Depth("followups"); waiting != 1 {
		t.Errorf("%d unique jobs wait after a failed order and its duplicate, want 1", waiting)
	}
	host.Stop()

	s = w.site(app, `{ database = "main", transaction = true }`, "2m")
	s.Must("migrate")
	s.Start()
	s.AwaitLoaded("app")
	order(`"Name":"dropped","Later":true,"Refused":true`, 1, "went on after a refusal")
	order(`"Name":"dropped","Later":true`, 0, "duplicate=false")
	order(`"Name":"dropped","Later":true`, 0, "duplicate=true")
	if waiting := s.Depth("followups"); waiting != 1 {
		t.Errorf("with a transaction, %d unique jobs wait after a failed order and two others, want 1", waiting)
	}
}
