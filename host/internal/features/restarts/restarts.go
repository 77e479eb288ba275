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

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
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

func (s start) old() bool { return time.Since(s.At) > window || clock.InFuture(s.At, time.Now()) }

type watch struct {
	site   *feature.Site
	path   string
	starts []start // the last one is this one
	served atomic.Bool
}

// open notes the start at once, because a host may also crash while it loads its handlers.
func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	if s.Host == nil {
		return feature.Part{}, nil
	}
	w := &watch{site: s, path: filepath.Join(s.Config().Data, file)}
	var before history
	text, err := os.ReadFile(w.path)
	if err == nil {
		err = json.Unmarshal(text, &before)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.Log.Info("could not read the times of earlier starts", "file", w.path, logkey.Error, err)
	}
	w.starts = append(slices.DeleteFunc(before.Starts, start.old), start{time.Now().UTC(), before.Running})
	w.starts = w.starts[max(0, len(w.starts)-maxStarts):]
	w.write(history{w.starts, true})
	return feature.Part{Serve: func(context.Context) { w.served.Store(true) }, Problems: w.problems, Close: w.close}, nil
}

// close takes back a start that has failed with an error. The tries during a broker's outage are not the host's fault.
func (w *watch) close(context.Context) error {
	h := history{Starts: w.starts}
	if last := len(w.starts) - 1; !w.served.Load() {
		h = history{w.starts[:last], w.starts[last].AfterCrash}
	}
	w.write(h)
	return nil
}

func (w *watch) write(h history) {
	text, err := json.Marshal(h)
	if err == nil {
		err = synced.WriteFile(w.path, text, 0o600)
	}
	if err != nil { // a full disk is a problem already
		w.site.Log.Info("could not keep the time of this start", "file", w.path, logkey.Error, err)
	}
}

func (w *watch) problems(map[string]error) []problems.Problem {
	starts := slices.DeleteFunc(slices.Clone(w.starts), start.old)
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
