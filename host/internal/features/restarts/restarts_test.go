package restarts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func reported(h *featuretest.Host) (all []string) {
	for _, p := range h.ProblemsOf(problems.Restarts) {
		all = append(all, fmt.Sprint(p.Severity, " ", p.Count))
	}
	return all
}

// crash starts a host again with the file that a kill would have left.
func crash(s *featuretest.Site, h *featuretest.Host) *featuretest.Host {
	s.Pass(time.Minute)
	file := filepath.Join(h.Config().Data, "starts.json")
	text := checktest.Must(os.ReadFile(file))(s.T)
	h.Stop()
	checktest.OK(s.T, "writing "+file, os.WriteFile(file, text, 0o600))
	return s.Start("a")
}

func TestThirdCrashPages(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		h := crash(s, crash(s, s.Start("a")))
		checktest.Equal(t, "after two crashes", reported(h), nil)
		h = crash(s, h)
		checktest.Equal(t, "after three", reported(h), []string{"page 3"})

		h.Call("POST /v1/problems/"+h.ProblemsOf(problems.Restarts)[0].ID+"/acknowledge", nil).OK()
		h.Stop()
		h = s.Start("a")
		checktest.Equal(t, "after an acknowledgement and a clean restart", reported(h), nil)
		h = crash(s, h)
		checktest.Equal(t, "after another crash", reported(h), []string{"page 4"})
		s.Pass(14 * time.Minute)
		checktest.Equal(t, "after a quiet time", reported(h), nil)
	})
}

func TestTenthCleanStartIsATicket(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		for range 9 {
			h := s.Start("a")
			checktest.Equal(t, "at first", reported(h), nil)
			h.Stop()
		}
		checktest.Equal(t, "at last", reported(s.Start("a")), []string{"ticket 10"})
	})
}

func TestCrashesByAFastClockDoNotCount(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		h := s.Start("a")
		h.Stop()
		one := fmt.Sprintf(`{"at":%q,"after_crash":true}`, time.Now().Add(8*time.Hour).Format(time.RFC3339))
		text := fmt.Appendf(nil, `{"starts":[%s,%[1]s,%[1]s],"running":true}`, one)
		checktest.OK(t, "writing the starts", os.WriteFile(filepath.Join(h.Config().Data, "starts.json"), text, 0o600))
		checktest.Equal(t, "the problems", reported(s.Start("a")), nil)
	})
}
