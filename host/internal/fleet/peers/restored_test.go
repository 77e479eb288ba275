package peers_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestRestoreThatAnOlderHostReportsCanBeAcknowledged(t *testing.T) {
	noticed := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	var s peers.Survey
	s.Items = []peers.Report{{Problems: []problems.Problem{{Kind: problems.Restored}, {Kind: problems.Restored}, {Kind: problems.Stuck}}}}
	s.Items[0].Problems[0].First, s.Items[0].Problems[2].First = noticed, noticed
	all := s.Problems()
	if !all[0].Past || !all[0].Last.Equal(noticed) || all[1].Past || all[2].Past {
		t.Errorf("only the first problem lies in the past, but got %+v", all)
	}
}
