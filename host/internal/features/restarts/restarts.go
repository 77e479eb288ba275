// Package restarts is the feature that notices a host which keeps restarting. Each start leaves its time in the data directory.
package restarts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const file = "starts.json"

// Feature describes the watch.
var Feature = feature.Feature{Open: open, Stores: []feature.Store{{
	Name: "starts", Manual: "operating/troubleshooting.md", Files: []string{file},
	Bound: "100, of the last 15 minutes", Full: "drops the oldest",
	Erasure: feature.Erasing{Says: "nothing; it has only times"},
	Restore: feature.NotAtBroker, Import: feature.StaysOnDisk, NewKey: feature.Unencrypted, Older: feature.OwnDisk,
}}}

// A host keeps restarting if it has manyCrashes or manyStarts within window.
const (
	window      = 15 * time.Minute
	manyCrashes = 3
	manyStarts  = 10
	maxStarts   = 100
)

// history is the content of the file.
type history struct {
	Starts  []start `json:"starts"`
	Running bool    `json:"running"` // a process that finds it true follows a crash
}

type start struct {
	At         time.Time `json:"at"`
	AfterCrash bool      `json:"after_crash,omitempty"`
}

func (s start) old() bool { return time.Since(s.At) > window }

type watch struct {
	site   *feature.Site
	starts atomic.Pointer[[]start] // nil until the host runs
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	if s.Host == nil {
		return feature.Part{}, nil
	}
	w := &watch{site: s}
	return feature.Part{Run: w.run, Problems: w.problems}, nil
}

// run counts only a start that has reached its brokers. The tries during a broker's outage are not the host's fault.
func (w *watch) run(ctx context.Context) error {
	path := filepath.Join(w.site.Config().Data, file)
	var h history
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // such as after a power cut
		w.site.Log.Info("could not read the times of earlier starts", "file", path, logkey.Error, err)
	}
	starts := append(slices.DeleteFunc(h.Starts, start.old), start{time.Now().UTC(), h.Running})
	starts = starts[max(0, len(starts)-maxStarts):]
	w.starts.Store(&starts)
	w.write(path, history{starts, true})
	<-ctx.Done()
	w.write(path, history{starts, false})
	return nil
}

func (w *watch) write(path string, h history) {
	text, err := json.Marshal(h)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil { // a full disk is a problem already
		w.site.Log.Info("could not keep the time of this start", "file", path, logkey.Error, err)
	}
}

func (w *watch) problems(map[string]error) []problems.Problem {
	known := w.starts.Load()
	if known == nil {
		return nil
	}
	starts := slices.DeleteFunc(slices.Clone(*known), start.old)
	crashes := slices.DeleteFunc(slices.Clone(starts), func(s start) bool { return !s.AfterCrash })
	report := func(what, advice string, these []start, severity problems.Severity) []problems.Problem {
		p := problems.New(problems.Restarts, "", "", what, these[0].At)
		p.Text = fmt.Sprintf("%s; %s", what, advice)
		p.Severity, p.Past, p.Count, p.Last = severity, true, len(these), these[len(these)-1].At
		return []problems.Problem{p}
	}
	switch {
	case len(crashes) >= manyCrashes:
		return report("a host keeps crashing, or being killed", "read the end of its earlier logs, and look for the OOM killer in dmesg", crashes, problems.Page)
	case len(starts) >= manyStarts:
		return report("a host keeps being stopped and started", "check its liveness probe and its supervisor", starts, problems.Ticket)
	}
	return nil
}
