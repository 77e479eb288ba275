package worker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// The list of pauses is bounded, pauses that are over make room, and a refused one changes nothing.
func TestPausesAreBounded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pauses.json")
	p, err := OpenPauses(file)
	if err != nil {
		t.Fatal(err)
	}
	full := make([]Pause, maxPauses)
	for i := range full {
		full[i] = Pause{Queue: "q", Job: fmt.Sprint("job", i)}
	}
	p.all.Store(&full)
	if err := p.Set(Pause{Queue: "q", Job: "more"}); !errors.Is(err, drivers.ErrInvalid) {
		t.Errorf("one more: %v", err)
	}
	if _, err := os.Stat(file); err == nil || p.left("q", "more", time.Now()) != 0 {
		t.Error("the refused one is kept")
	}
	full[0].Until = time.Now().Add(-time.Second)
	if err := p.Set(Pause{Queue: "q", Job: "more"}); err != nil || p.left("q", "more", time.Now()) == 0 {
		t.Errorf("in the place of one that is over: %v", err)
	}
	again, err := OpenPauses(file)
	if err != nil || len(*again.all.Load()) != maxPauses {
		t.Errorf("%d are read back, %v", len(*again.all.Load()), err)
	}
}

// Workers look at the pauses before each run: a disk that is slow to take a new one must not stop them.
func TestPausesAreReadWhileTheFileIsWritten(t *testing.T) {
	p, err := OpenPauses(filepath.Join(t.TempDir(), "pauses.json"))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Set(Pause{Queue: "q"}); err != nil {
		t.Fatal(err)
	}
	err = p.change(func(all []Pause) ([]Pause, error) { // as long as this takes, the file is not written
		read := make(chan time.Duration, 1)
		go func() { read <- p.left("q", "job", time.Now()) }()
		select {
		case d := <-read:
			if d == 0 {
				t.Error("the queue is not paused")
			}
		case <-time.After(10 * time.Second):
			t.Error("who looks waits for the writer")
		}
		return all, nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestResumeEndsThePauseOfAFastClock(t *testing.T) {
	p, err := OpenPauses(filepath.Join(t.TempDir(), "pauses.json"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.Set(Pause{Queue: "q", Since: time.Now().Add(time.Hour)}), p.Resume("q", "", time.Now())); err != nil {
		t.Fatal(err)
	}
	if left := p.Of("q"); len(left) > 0 {
		t.Errorf("after a resume, the pauses are %v", left)
	}
}
