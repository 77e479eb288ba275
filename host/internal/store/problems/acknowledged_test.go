package problems_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestAcknowledgementCoversOnlyWhatHadHappened(t *testing.T) {
	file, last := filepath.Join(t.TempDir(), "file"), time.Now()
	first := checktest.Must(problems.ReadAcknowledged(file))(t)
	checktest.OK(t, "Add()", first.Add(problems.Acknowledgement{ID: "id", Worker: "a", Last: last},
		problems.Acknowledgement{ID: "id", Worker: "a", Last: last.Add(-time.Hour)}))
	a := checktest.Must(problems.ReadAcknowledged(file))(t)
	checktest.Equal(t, "the entries", len(a.All()), 1)
	for name, c := range map[string]struct {
		id, worker string
		later      time.Duration
		past, want bool
	}{
		"the same":                        {"id", "a", 0, true, true},
		"its latest event has arrived":    {"id", "a", -time.Minute, true, true},
		"it has happened again":           {"id", "a", time.Nanosecond, true, false},
		"a later host reports the same":   {"id", "b", 0, true, true},
		"on a host whose clock is behind": {"id", "b", -time.Minute, true, false},
		"another problem":                 {"other", "a", 0, true, false},
		"it lasts":                        {"id", "a", 0, false, false},
	} {
		p := problems.Problem{Past: c.past, Workers: []string{c.worker}}
		p.ID, p.Last = c.id, last.Add(c.later)
		checktest.Equal(t, name, a.Covers(p), c.want)
	}
}

func TestAcknowledgementsAreBounded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	checktest.OK(t, "writing", os.WriteFile(file, []byte("damaged"), 0o600))
	a, err := problems.ReadAcknowledged(file)
	checktest.Equal(t, "whether a damaged file is reported", err != nil, true)
	checktest.OK(t, "Add()", a.Add(problems.Acknowledgement{ID: "old", Last: time.Now().Add(-9 * 24 * time.Hour)}))
	checktest.Equal(t, "the old entries", len(a.All()), 0)
	var many []problems.Acknowledgement
	for i := range 1001 {
		many = append(many, problems.Acknowledgement{ID: fmt.Sprint(i), Last: time.Now().Add(-time.Duration(i) * time.Minute)})
	}
	checktest.OK(t, "Add()", a.Add(many...))
	checktest.Equal(t, "the oldest entry", a.All()[len(a.All())-1].ID, "999")
}

func TestAcknowledgementByAFastClockHidesNothing(t *testing.T) {
	a := checktest.Must(problems.ReadAcknowledged(filepath.Join(t.TempDir(), "file")))(t)
	p := problems.Problem{Past: true, Workers: []string{"a"}}
	p.ID, p.Last = "id", time.Now()
	checktest.OK(t, "Add()", a.Add(problems.Acknowledgement{ID: "id", Worker: "a", Last: p.Last.Add(time.Hour)}))
	checktest.Equal(t, "whether it covers a new problem", a.Covers(p), false)
	checktest.OK(t, "Add()", a.Add(problems.Acknowledgement{ID: "id", Worker: "a", Last: p.Last}))
	checktest.Equal(t, "whether a new one does", a.Covers(p), true)
}
