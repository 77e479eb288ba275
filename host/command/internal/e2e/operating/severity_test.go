package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// crashing returns a site that has a page for its restarts, and a ticket for a pause.
func crashing(t *testing.T, listen string) *sitetest.Site {
	s := sitetest.New(t, fmt.Sprintf("%s[admin]\nlisten = %q\n", sitetest.Quiet, listen))
	s.Puppet("job")
	for range 3 {
		s.Start().Kill()
	}
	s.Start()
	s.Must("pause", "q/job")
	return s
}

func TestStatusBySeverity(t *testing.T) {
	t.Parallel()
	s := crashing(t, "none")
	expect := func(want string, wantStatus int, args ...string) string {
		t.Helper()
		out, complaint, status := s.Do(args...)
		if !strings.Contains(out+complaint, want) || status != wantStatus {
			t.Errorf("%s: exit status %d, want %d with %q:\n%s%s", args, status, wantStatus, want, out, complaint)
		}
		return out
	}
	pages := expect("page: a host keeps crashing", 1, "status", "--severity", "page")
	checktest.Equal(t, "whether the pages include the pause", strings.Contains(pages, "paused"), false)
	_, command, _ := strings.Cut(pages, "when you have dealt with it: guesthand ")
	expect("acknowledged: a host keeps crashing", 0, strings.Fields(command)...)
	expect("no pages; guesthand status lists 1 less urgent problem", 0, "status", "--severity", "page")
	expect(`"kind":"paused","severity":"ticket"`, 1, "status", "--json")
	expect("use page, ticket or note", 2, "status", "--severity", "urgent")
}

func TestPageAcknowledges(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	crashing(t, address)
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Sees("2 problems", "Act now", "a host keeps crashing")
	b.Click("Acknowledge")
	b.Sees("1 problem", "Paused")
}
