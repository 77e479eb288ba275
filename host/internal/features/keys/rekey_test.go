package keys_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

const rekey = "POST /v1/rekey"

var none = []string{}

// fingerprints returns what a journal notes about the secret of a handler, whose value is that of env:NAME.
func fingerprints(key, name string) string {
	values, _ := journalcrypt.Fingerprints(secretOf(key), map[string]string{"KEY": featuretest.Env(name)})
	return `"Secrets":"` + values + `"`
}

func TestRekeyMakesTheOldKeyNeedless(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.deploy("FIRST", "sync")
		for n := range 3 {
			s.journal("FIRST", n, fingerprints("FIRST", "SLEEPER")+fingerprints("FIRST", "PLAIN"))
		}
		h := s.Start("a", with("SECOND", "FIRST"), durable, "handlers.job.secrets.KEY = 'env:PLAIN'")
		checktest.Equal(t, "the answer", featuretest.Read[keys.Result](h.Call(rekey, nil)),
			keys.Result{Jobs: 1, Secrets: 2, JournalParts: 3, OldWriters: none, Done: true})
		again := h.Call(rekey, keys.Request{KeyID: seal.Key(secretOf("SECOND")).ID()})
		checktest.Equal(t, "a second answer", strings.TrimSpace(again.Body),
			`{"jobs":0,"secrets":0,"journal_parts":0,"unreadable":0,"old_writers":[],"done":true}`)
		h.Stop()

		row := rowOf("SECOND", 0)
		piece := checktest.Must(row.Open(0, checktest.Must(s.Bucket(journal.BucketName).Get(t.Context(), row.Key(0)))(t)))(t)
		checktest.Equal(t, "the journal", string(piece.Text), fingerprints("SECOND", "SLEEPER")+fingerprints("FIRST", "PLAIN"))
		last := s.Start("last", with("SECOND"), durable)
		m := featuretest.Message("m", "", "0")
		m.Job = "sync"
		last.Put(m)
		checktest.Equal(t, "the run with the new key alone", last.Ended("m").Outcome, "success")
		shows(t, last)
	})
}

func TestRekeyCountsWhatItCannotRead(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.deploy("OTHER", "sync")
		s.journal("OTHER", 1, "steps")
		s.journal("OTHER", 2, "steps")
		s.journal("FIRST", 3, "steps")
		checktest.OK(t, "storing newer records",
			s.Bucket(catalog.BucketName).Put(t.Context(), []byte("records.00"), []byte(`{"format":99}`), 0))
		done := checktest.Must(featuretest.Of[keys.Keys](s.Command("a", with("SECOND", "FIRST"))).Rekey(t.Context(), keys.Request{}))(t)
		checktest.Equal(t, "the answer", done, keys.Result{JournalParts: 1, Unreadable: 4, OldWriters: none})
	})
}

// Both brokers of this configuration have the same values, so the second one has nothing left to rewrite.
func TestRekeyAddsUpAllBrokers(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.deploy("FIRST", "sync")
		s.journal("FIRST", 1, "steps")
		s.journal("OTHER", 2, "steps")
		command := s.Command("a", noStore, with("SECOND", "FIRST"), "brokers.c.driver = 'memory'\nqueues.other.broker = 'c'")
		checktest.Equal(t, "the answer", checktest.Must(featuretest.Of[keys.Keys](command).Rekey(t.Context(), keys.Request{}))(t),
			keys.Result{Jobs: 1, Secrets: 2, JournalParts: 1, Unreadable: 2, OldWriters: none})
	})
}

func TestRekeyLooksAtTheKeysOfAllHosts(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		a := s.Start("a", with("SECOND", "FIRST"))
		for i, c := range []struct {
			texts   []string
			refusal string
			want    keys.Result
		}{
			{texts: []string{with("FIRST")}, refusal: "host b0 cannot read the new key"},
			{texts: []string{with("THIRD", "SECOND")}, refusal: "host b1 writes with a key that this one lacks"},
			{texts: []string{with("FIRST", "SECOND")}, want: keys.Result{JournalParts: 1, OldWriters: []string{"b2"}}},
			{texts: []string{with("SECOND")}, want: keys.Result{JournalParts: 1, OldWriters: none, Done: true}},
			{texts: []string{noStore}, want: keys.Result{JournalParts: 1, OldWriters: none, Done: true}},
		} {
			s.journal("FIRST", 1, "steps")
			b := s.Start(fmt.Sprint("b", i), c.texts...)
			s.Pass(3 * time.Second)
			if answer := a.Call(rekey, nil); c.refusal == "" {
				checktest.Equal(t, fmt.Sprintf("the answer beside %q", c.texts), featuretest.Read[keys.Result](answer), c.want)
			} else {
				answer.Refused(http.StatusConflict, c.refusal)
				answer.Refused(http.StatusConflict, `"code":"keys"`)
				row := rowOf("FIRST", 1)
				_, err := row.Open(0, checktest.Must(s.Bucket(journal.BucketName).Get(t.Context(), row.Key(0)))(t))
				checktest.OK(t, "reading the journal with the old key after a refusal", err)
			}
			b.Stop()
		}
	})
}

func TestRekeyRefusesBesideAnOlderHost(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		older := membership.New(membership.Options{Bucket: s.Bucket(membership.Bucket), ID: "old", Name: "old", Logger: slog.New(slog.DiscardHandler),
			Entry: func() any { return map[string]string{"worker": "old"} }})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { older.Run(ctx) })
		defer running.Wait()
		defer stop()
		s.Pass(3 * time.Second)
		s.Start("a").Call(rekey, nil).Refused(http.StatusConflict, "host old runs an older guesthand, which does not say what key it has")
	})
}

func TestRekeyNoticesHostsThatComeAndGoMeanwhile(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		k := featuretest.Of[keys.Keys](s.Command("command", with("SECOND", "FIRST")))
		during := func(change func()) (done keys.Result, err error) {
			s.journal("FIRST", 1, "steps")
			reached, goOn := make(chan struct{}), make(chan struct{})
			wait := sync.OnceFunc(func() {
				close(reached)
				<-goOn
			})
			s.Fail(func(c featuretest.Call) error {
				if c.Host == "command" && c.Bucket == journal.BucketName {
					wait()
				}
				return nil
			})
			var working sync.WaitGroup
			working.Go(func() { done, err = k.Rekey(t.Context(), keys.Request{}) })
			<-reached
			change()
			s.Pass(time.Second)
			close(goOn)
			working.Wait()
			return done, err
		}
		leaving := s.Start("leaving", with("FIRST", "SECOND"))
		s.Pass(3 * time.Second)
		done := checktest.Must(during(func() {
			leaving.Stop()
			s.Start("coming", with("FIRST", "SECOND"))
		}))(t)
		checktest.Equal(t, "the answer", done, keys.Result{JournalParts: 1, OldWriters: []string{"coming", "leaving"}})
		if done, err := during(func() { s.Start("unready", with("FIRST")) }); !errors.Is(err, keys.ErrNotReady) || done.Done {
			t.Errorf("Rekey() while a host without the key starts = %+v, %v; want ErrNotReady", done, err)
		}
	})
}

func TestRekeyRefusals(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.journal("KEY", 1, "steps")
		a := s.Start("a", "[admin.tokens]\nreader = { token = 'env:READER', roles = ['read'] }\n"+
			"team = { token = 'env:TEAM', roles = ['operate'], queues = ['q'] }")
		a.As("READER").Call(rekey, nil).Refused(http.StatusForbidden, "operate")
		a.As("TEAM").Call(rekey, nil).Refused(http.StatusForbidden, "team")
		a.Call(rekey, "{").Refused(http.StatusBadRequest, "")
		a.Call(rekey, keys.Request{KeyID: "other"}).Refused(http.StatusConflict,
			"host a runs with another [store] key than its configuration has now")
		s.Start("keyless", noStore).Call(rekey, nil).Refused(http.StatusBadRequest, "the host has no key under [store]")
		for bucket, want := range map[string]string{membership.Bucket: "list the hosts at broker b",
			catalog.BucketName: "rewrite the versions at broker b", journal.BucketName: "rewrite the journals at broker b"} {
			s.failIn(bucket)
			done, err := featuretest.Of[keys.Keys](a).Rekey(t.Context(), keys.Request{})
			if !errors.Is(err, errBroker) || !strings.HasPrefix(err.Error(), want) || done.Done {
				t.Errorf("Rekey() while %s fails = %+v, %v; want the error %q", bucket, done, err, want)
			}
		}
		s.Fail(nil)
	})
}
