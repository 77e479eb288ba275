package restores

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

// site has hosts that never stop cleanly.
type site struct {
	shippingtest.Bucket
	t   *testing.T
	dir string
	log checktest.Log
}

func inSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) { test(&site{t: t, dir: t.TempDir()}) })
}

// run starts the host with a disk, and lets it beat.
func (s *site) run(disk string, beats int) *Counter {
	c := Open(&s.Bucket, filepath.Join(s.dir, disk, "counter"), s.log.Logger())
	checktest.OK(s.t, "Check()", c.Check(s.t.Context()))
	for range beats {
		time.Sleep(lookEvery)
		checktest.OK(s.t, "Beat()", c.Beat(s.t.Context()))
	}
	return c
}

func TestStartAfterARestore(t *testing.T) {
	for _, others := range []int{0, 1, 3, 100} { // the disk is three beats ahead of the backup
		t.Run(fmt.Sprint(others, " beats of a host with an empty disk"), func(t *testing.T) {
			inSite(t, func(s *site) {
				s.run("a", 2)
				backup, from := s.Snapshot(), time.Now().UTC()
				s.run("a", 3)
				s.run("b", 0)
				s.Restore(backup)
				empty := s.run("empty", others)
				a := s.run("a", 0)
				want := Gap{From: from, Noticed: time.Now().UTC()}
				checktest.OK(s.t, "Check()", empty.Check(s.t.Context()))
				b := s.run("b", 1)
				checktest.Equal(s.t, "the gaps", []Gap{a.Gap(), b.Gap(), empty.Gap()}, []Gap{want, want, want})
				checktest.Equal(s.t, "Missed() of both, of a restart and of a new host",
					[]bool{a.Missed(), b.Missed(), s.run("a", 1).Missed(), s.run("new", 1).Missed()}, []bool{true, true, false, false})
				checktest.Equal(s.t, "the gap after more starts", s.run("b", 1).Gap(), want)
			})
		})
	}
}

func TestStartsThatAreNoRestore(t *testing.T) {
	for name, between := range map[string]func(*site){
		"nothing": func(*site) {},
		"many starts of others": func(s *site) {
			for range 3 * maxStarts {
				s.run("b", 1)
			}
			checktest.Equal(s.t, "whether the counter fits into its file", len(s.Snapshot()[Key]) < fileSize*3/4, true)
		},
		"an empty store":     func(s *site) { s.Restore(map[string][]byte{}) },
		"a younger store":    func(s *site) { s.Restore(map[string][]byte{}); s.run("b", 1) },
		"a busier store":     func(s *site) { s.Restore(map[string][]byte{}); s.run("b", 1); s.run("b", 20) },
		"an older host beat": func(s *site) { s.Restore(map[string][]byte{Key: []byte(`{"born":"2000-01-01T00:00:05Z","beats":99}`)}) },
	} {
		t.Run(name, func(t *testing.T) {
			inSite(t, func(s *site) {
				s.run("a", 2)
				s.run("a", 2)
				between(s)
				checktest.Equal(s.t, "the gaps of two starts", []Gap{s.run("a", 2).Gap(), s.run("a", 2).Gap()}, []Gap{{}, {}})
				s.log.Expect(s.t, "")
			})
		})
	}
}

func TestRaiseOutdoesABeatFromBeforeTheBackup(t *testing.T) {
	inSite(t, func(s *site) {
		a := s.run("a", 1)
		s.run("b", 1)
		backup := s.Snapshot()
		checktest.OK(s.t, "Raise()", a.Raise(s.t.Context()))
		s.Restore(backup)
		checktest.Equal(s.t, "Missed()", s.run("a", 0).Missed(), true)
	})
}

func TestDamagedFileIsReplaced(t *testing.T) {
	inSite(t, func(s *site) {
		s.run("a", 1)
		checktest.OK(s.t, "damaging", os.WriteFile(filepath.Join(s.dir, "a", "counter"), make([]byte, 2*fileSize), 0o600))
		backup := s.Snapshot()
		s.run("a", 1)
		s.log.Expect(s.t, "cannot read the last copy of the restore counter")
		s.Restore(backup)
		checktest.Equal(s.t, "Missed()", s.run("a", 0).Missed(), true)
	})
}

func TestColdStart(t *testing.T) {
	inSite(t, func(s *site) {
		checktest.Equal(s.t, "ColdStart() at a new store", s.run("early", 0).ColdStart().IsZero(), true)
		s.run("early", 1)
		s.run("last", 1)
		checktest.Equal(s.t, "ColdStart() beside a running host", s.run("beside", 0).ColdStart().IsZero(), true)
		time.Sleep(time.Minute)
		first := s.run("empty", 1)
		began := time.Now()
		time.Sleep(time.Second)
		checktest.Equal(s.t, "ColdStart() of an empty disk, an early one and the last one",
			[]bool{first.ColdStart().Equal(began), s.run("early", 0).ColdStart().Equal(began), s.run("last", 0).ColdStart().IsZero()}, []bool{true, true, true})
	})
}
