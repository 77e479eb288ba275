package shipping_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

func describe(all shipping.Versions) string {
	var parts []string
	for _, v := range all.Versions {
		parts = append(parts, strings.TrimSpace(fmt.Sprint(v.Number, " ", v.Token, " ", v.Label)))
	}
	return fmt.Sprintf("%d after %d of: %s", all.Serving, all.Previous, strings.Join(parts, ", "))
}

func TestVersionsAndRollbacks(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		wantError(t, "Versions()", errorOf(h.Versions(t.Context(), "job")), drivers.ErrNotFound, "no version")
		h.drop('A')
		wantError(t, "Rollback()", errorOf(h.Rollback(t.Context(), "job", shipping.Name{}, "")), drivers.ErrNotFound, "no earlier version")
		h.drop('B')
		c := h.deploy('C')
		h.await('C')
		checktest.Equal(t, "the versions", describe(h.versions()), "3 after 2 of: 3 ci label C, 2, 1")
		for _, step := range []struct {
			version string
			want    byte
		}{{"", 'B'}, {"1", 'A'}, {"label C", 'C'}, {"", 'A'}, {c.Digest[:8], 'C'}, {"2", 'B'}} {
			h.rollBack(step.version)
			h.await(step.want)
		}
		wantError(t, "Rollback()", errorOf(h.Rollback(t.Context(), "job", shipping.Name{Any: "9"}, "")), drivers.ErrNotFound, `no version "9"`)
		h = h.restart("")
		h.await('B')
		checktest.Equal(t, "the versions after a restart", describe(h.versions()), "2 after 3 of: 3 ci label C, 2, 1")
		h.deploy('B')
		checktest.Equal(t, "the versions after a deploy of the serving one", describe(h.versions()), "2 after 3 of: 3 ci label C, 2 ci label B, 1")
	})
}

func TestSidecarsBelongToVersions(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		for _, step := range []struct {
			letter  byte
			sidecar []byte
			want    time.Duration
		}{{'A', []byte("timeout = '7s'"), 7 * time.Second}, {'B', nil, 7 * time.Second}, {'C', []byte{}, 30 * time.Second}} {
			checktest.Must(h.try(step.letter, shipping.Upload{Sidecar: step.sidecar}))(t)
			h.await(step.letter)
			checktest.Equal(t, "the timeout of "+string(step.letter), h.timeout(), step.want)
		}
		h.rollBack("1")
		h = h.restart("")
		h.await('A')
		checktest.Equal(t, "the timeout after a rollback", h.timeout(), 7*time.Second)
	})
}

func TestNoCommandChangesGrants(t *testing.T) {
	const grants = "kv = {}\n"
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("trust_sidecars = true")
		wantError(t, "a deploy with grants", errorOf(h.try('A', shipping.Upload{Sidecar: []byte(grants)})), shipping.ErrRefused, "never trusted")
		checktest.OK(t, "writing the sidecar", os.WriteFile(h.file("job.toml"), []byte(grants), 0o600))
		h.drop('A')
		wantError(t, "a deploy over grants", errorOf(h.try('B', shipping.Upload{Sidecar: []byte{}})), shipping.ErrRefused, "grants access")

		checktest.OK(t, "revoking the grants", os.Remove(h.file("job.toml")))
		h.drop('B')
		_, err := h.Rollback(t.Context(), "job", shipping.Name{Any: "1"}, "")
		if f.shared {
			wantError(t, "a rollback to grants", err, shipping.ErrRefused, "grants access")
			return
		}
		checktest.OK(t, "Rollback()", err)
		h.await('A')
		checktest.Equal(t, "kv after the rollback", h.Plugins.Handlers()["job"].KV, nil)
	})
}

func TestBadInputLeavesTheVersion(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h, ctx := f.join(""), t.Context()
		canary := shipping.Upload{Canary: &record.Rules{Percent: 10}}
		wantError(t, "a first version as a canary", errorOf(h.try('A', canary)), shipping.ErrRefused, "no serving version")
		h.deploy('A')
		for _, u := range []shipping.Upload{{}, canary} {
			u.Job, u.Module = "job", strings.NewReader("\x00asm\x01\x00\x00\x00")
			wantError(t, "a damaged module", errorOf(h.Deploy(ctx, u)), shipping.ErrRefused, "the host refuses job: ")
		}
		wantError(t, "a damaged first module", errorOf(h.Deploy(ctx, shipping.Upload{Job: "typo", Module: strings.NewReader("")})), shipping.ErrRefused, "")
		if all := h.Plugins.Status(); len(all) != 1 || all[0].Error != "" || !strings.Contains(h.log.String(), "plugin refused") {
			t.Errorf("after refused deploys, the status is %+v; want only the serving job, and the refusals in the log", all)
		}
		for _, u := range []shipping.Upload{{Label: "a\nb"}, {Canary: &record.Rules{}}, {Canary: &record.Rules{Percent: 101}},
			{Canary: &record.Rules{Percent: 1, Failures: -1}}, {Sidecar: make([]byte, shipping.MaxSidecar+1)}} {
			wantError(t, "a wrong upload", errorOf(h.try('B', u)), drivers.ErrInvalid, "")
		}
		wantError(t, "a wrong name", errorOf(h.Remove(ctx, "../job", shipping.Removal{})), drivers.ErrInvalid, "not a valid name")
		wantError(t, "an unknown job", errorOf(h.Remove(ctx, "other", shipping.Removal{})), drivers.ErrNotFound, "no version")
		wantError(t, "no canary", errorOf(h.Decide(ctx, "job", "", true, "")), drivers.ErrNotFound, "has no canary")
		checktest.Equal(t, "the canary of the serving version", h.canary('A', *canary.Canary).Canary, "")
		h.canary('B', *canary.Canary)
		for _, u := range []shipping.Upload{{}, canary} {
			wantError(t, "a deploy beside a canary", errorOf(h.try('C', u)), shipping.ErrConflict, "runs as a canary")
		}
		if !f.shared { // with the store, only the status has the error
			wantError(t, "DeployLater() beside a canary", h.DeployLater(shipping.Upload{Job: "job"}, ownership.Scope{}), shipping.ErrConflict, "runs as a canary")
		}
		wantError(t, "another canary's id", errorOf(h.Decide(ctx, "job", "old", true, "")), shipping.ErrConflict, "another one runs")
		h.await('A')
		checktest.Equal(t, "the versions", describe(h.versions()), "1 after 0 of: 2, 1 ci label A")
	})
}

func TestDecidingByHand(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h, rules := f.join(""), record.Rules{Percent: 10}
		h.drop('A')
		h.canary('B', rules)
		h.rollBack("")
		checktest.Equal(t, "the canary after a rollback", h.versions().Canary.State, record.Rejected)
		wantError(t, "a late decision", errorOf(h.Decide(t.Context(), "job", "", true, "")), shipping.ErrConflict, "was rejected")
		h.canary('B', rules)
		h.rollBack("1")
		checktest.Equal(t, "the canary after a rollback to the serving version", h.versions().Canary.State, record.Rejected)
		id := h.canary('C', rules).Canary
		h = h.restart("")
		h.await('A')
		checktest.Equal(t, "the canary after a restart", h.Canary("job").ID, id)
		checktest.Equal(t, "the accepted version", checktest.Must(h.Decide(t.Context(), "job", id, true, "ops"))(t).Version, 3)
		h.await('C')
		all := h.versions()
		checktest.Equal(t, "the versions", describe(all), "3 after 1 of: 3, 2, 1")
		checktest.Equal(t, "the canary's end", string(all.Canary.State)+", "+all.Canary.Reason, "accepted, decided by ops")
	})
}

func TestADroppedFileEndsACanary(t *testing.T) {
	h := (&fleet{t: t}).join("")
	h.drop('A')
	h.canary('B', record.Rules{Percent: 10})
	h.drop('C')
	checktest.Equal(t, "the canary's state", h.versions().Canary.State, record.Rejected)
	h.canary('B', record.Rules{Percent: 10})
	checktest.OK(t, "removing the file", os.Remove(h.file("job.wasm")))
	hosttest.Eventually(t, patience, "the canary to end", func() bool { return h.versions().Canary.State == record.Rejected })
	h.rollBack("")
	h.await('C')
}

func TestTwentyVersionsAreKept(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("[handlers.job]\ndurable = true")
		sleeper := h.deploy('A')
		h.Usage.GiveBack("job", runcounts.Modules{sleeper.Digest: {Runs: 3, Failures: 1, Wakes: time.Now().Add(time.Hour)}})
		for letter := range byte(21) {
			h.deploy('B' + letter)
		}
		checktest.Equal(t, "the versions of a durable job, all of which have just served", len(h.versions().Versions), 22)
		h = h.restart("")
		first := h.versions().Versions[21]
		checktest.Equal(t, "the runs and failures after a restart", []int64{first.Runs, first.Failures}, []int64{3, 1})
		h.deploy('Z')
		all := h.versions().Versions
		checktest.Equal(t, "the number of versions, and the oldest", []int{len(all), all[len(all)-1].Number}, []int{20, 4})
	})
}

func TestRemove(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		h.drop('A')
		h.deploy('B')
		h.await('B')
		h.canary('X', record.Rules{Percent: 10})
		run, _ := h.Plugins.Acquire("job")
		removed := make(chan error, 1)
		go func() { removed <- errorOf(h.Remove(t.Context(), "job", shipping.Removal{Values: true})) }()
		h.await(0)
		wantError(t, "a second command", errorOf(h.try('C', shipping.Upload{})), shipping.ErrConflict, "under way")
		checktest.Equal(t, "calls of ClearValues during a run", len(h.cleared), 0)
		run.Release()
		checktest.OK(t, "Remove()", <-removed)
		checktest.Equal(t, "the job whose values were deleted", <-h.cleared, "job")
		h = h.restart("")
		checktest.Equal(t, "the versions", describe(h.versions()), "0 after 0 of: ")
		if _, err := os.Stat(h.file("job.wasm")); errors.Is(err, os.ErrNotExist) == f.shared || h.Plugins.Arrived("job") {
			t.Errorf("looking for the file gave %v; want that it is removed, or else ignored", err)
		}
		checktest.Equal(t, "the next version", h.deploy('C').Version, 4)
		checktest.Equal(t, "its canary", h.versions().Canary, nil)
		h.await('C')
	})
}

// Keeping a large module takes a moment, in which it already serves.
func TestAFileIsListedAsSoonAsItServes(t *testing.T) {
	h := (&fleet{t: t}).join("")
	padding := make([]byte, 16<<20)
	rand.Read(padding)
	hosttest.Install(t, h.file(""), "job", wasmsection.Append(lettered(t, 'A'), "padding", padding))
	h.await('A')
	checktest.Equal(t, "the versions", describe(h.versions()), "1 after 0 of: 1")
}
