package durable

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

const (
	// loadTimeout is how long loading an earlier version of a handler may take.
	loadTimeout = time.Minute
	// loadTries is how often a message is put back for an earlier version that cannot be loaded. That takes about half an hour.
	// It is bounded because each try makes the message's journal longer.
	loadTries = 100
)

// withEarlierVersion repeats a run that has made other calls than the message's earlier runs. The first repetition uses the
// version of the handler and the settings that those runs had. If that run differs too, the second repetition also does
// without the settings that an operator has corrected since, and without renewed tokens.
func withEarlierVersion(run stage.Runner) stage.Runner {
	return func(a *stage.Attempt, p *plugindir.Plugin) {
		if !runAsBegun(a, run, p) {
			return
		}
		// The version of a discarded run has just had its turn, and may hang.
		if d := a.Result.Difference; d == nil || (d.Digest == a.Discarded && d.Digest != a.Digest) {
			return
		}
		journal := stage.Find[opened](a.Notes)
		current := a.Handler.Config
		settings := tape.SettingsOf(journal.Past(), false).Over(current)
		if a.Result.Difference.Digest != a.Digest || !maps.Equal(settings, current) {
			ran := rerun(a, run, settings, journal.Use)
			if !ran || a.Result.Difference == nil {
				return
			}
		}
		rerun(a, run, tape.SettingsOf(journal.Past(), true).Over(current), journal.UseStrictly)
	}
}

// runAsBegun runs the message on a version, and reports whether it could. If the message has begun under another key, the version
// must find the same random numbers as then, so it is started once more for such messages.
func runAsBegun(a *stage.Attempt, run stage.Runner, p *plugindir.Plugin) bool {
	origin := originOf(a, a.Digest)
	if origin == nil {
		run(a, p)
		return true
	}
	ctx, cancel := context.WithTimeout(tape.WithOrigin(context.Background(), origin), loadTimeout)
	defer cancel()
	begun, err := a.Queue.Host.Plugins.Earlier(ctx, p, a.Digest)
	if err != nil {
		const what = "could not start the handler as it was before the change of the key"
		a.Queue.Warn("origin "+a.Job, what+"; the message waits", logkey.Job, a.Job, logkey.Error, err)
		a.Result = engine.Result{End: abi.End{Cause: abi.Interrupted, Text: what + ": " + err.Error()}, Starved: true}
		return false
	}
	defer begun.Release()
	run(a, begun)
	return true
}

// originOf returns what a module must find while it starts for this message, or nil if that is the usual origin.
func originOf(a *stage.Attempt, digest string) *engine.Origin {
	note := stage.Find[opened](a.Notes)
	if note == nil || note.Journal == nil {
		return nil
	}
	for _, s := range note.Past() {
		if s.Run != nil && s.Run.Digest == digest {
			return tape.DurableOrigin(s.Run.Origin)
		}
	}
	return nil
}

// rerun runs the message on the version of its earlier runs, and reports whether it could load that version. If it could not,
// the run counts as interrupted for as long as another host or a later try may succeed. use tells the journal about the version.
func rerun(a *stage.Attempt, run stage.Runner, settings map[string]string, use func(digest string)) bool {
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	digest := a.Result.Difference.Digest
	earlier, err := a.Queue.Host.Plugins.EarlierWith(tape.WithOrigin(ctx, originOf(a, digest)), a.Plugin, digest, settings)
	if err != nil {
		cannotLoad(a, digest, err)
		return false
	}
	defer earlier.Release()
	a.Queue.Log.Info("a message goes on with the version of its earlier runs", logkey.Job, a.Job, logkey.ID, a.ID, logkey.Digest, digest)
	a.Digest = digest
	use(digest)
	run(a, earlier)
	return true
}

// cannotLoad changes the result of a run whose earlier version could not be loaded.
func cannotLoad(a *stage.Attempt, digest string, err error) {
	noHostHasIt := errors.Is(err, plugindir.ErrNoVersion) && a.Queue.Broker().Alone()
	if noHostHasIt || a.Facts.Tally.Interruptions >= loadTries {
		a.Result.End.Text += "; " + err.Error()
		return
	}
	const what = "could not load the version of the message's earlier runs"
	a.Queue.Warn("earlier "+a.Job, what+"; it waits", logkey.Job, a.Job, logkey.Digest, digest, logkey.Error, err)
	a.Result.End = abi.End{Cause: abi.Interrupted, Text: what + ": " + err.Error()}
	a.Result.Starved = true
}
