package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// world is a broker that hosts share, in a bubble whose time begins at midnight.
type world struct {
	t      *testing.T
	config *config.Config
	bucket feature.Bucket
	queue  drivers.Queue
	began  time.Time

	mu      sync.Mutex
	sent    []drivers.Message
	owners  map[string]ownership.Owner
	failure error  // of sends
	full    bool   // the store takes no writes
	onSend  func() // is called once, after the broker has a message
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, began: time.Now(), owners: map[string]ownership.Owner{}}
		c, err := config.Parse("config.toml", []byte("[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n"+
			"[schedules.fixed]\ncron = '@yearly'\nqueue = 'q'\njob = 'own'\n"), os.LookupEnv, []*drivers.Kind{&memdriver.Kind}, settings)
		w.check(err)
		d, err := memdriver.Open(t.Context(), memdriver.Options{})
		w.check(err)
		t.Cleanup(func() { d.Close(context.Background()) })
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: Bucket})
		w.check(err)
		w.config, w.bucket = c, b.(feature.Bucket)
		w.queue, err = d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true})
		w.check(err)
		test(w)
	})
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// fillable is the bucket of a store that can be full.
type fillable struct {
	feature.Bucket
	w *world
}

func (b fillable) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) (err error) {
	b.w.locked(func() {
		if b.w.full {
			err = drivers.ErrQuota
		}
	})
	if err != nil {
		return err
	}
	return b.Bucket.Replace(ctx, key, old, value, ttl)
}

// send drops no duplicates, as some brokers do not.
func (w *world) send(_ context.Context, _ string, ms []drivers.Message) (sent []drivers.Sent, err error) {
	var then func()
	w.locked(func() {
		if err = w.failure; err == nil {
			w.sent, then, w.onSend = append(w.sent, ms...), w.onSend, nil
		}
	})
	if then != nil {
		then()
	}
	return []drivers.Sent{{ID: "id"}}, err
}

// idle returns a host that only answers requests.
func (w *world) idle() *Schedules {
	site := &feature.Site{Config: func() *config.Config { return w.config }, Log: slog.New(slog.DiscardHandler), Send: w.send,
		Known:  func(string) error { return nil },
		Bucket: func(string, drivers.BucketOptions) feature.Bucket { return w.bucket },
		Queue:  func(context.Context, string) (drivers.Queue, error) { return w.queue, nil },
		Owners: func(job string) (o ownership.Owner) { w.locked(func() { o = w.owners[job] }); return o }}
	s := &Schedules{site: site, store: newStore(site.Log, fillable{w.bucket, w}, w.bucket)}
	s.clocks.others = s.leadOfOthers
	return s
}

func (w *world) start() (s *Schedules, stop func()) {
	s = w.idle()
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.store.follow(ctx) })
	running.Go(func() { s.serveStored(ctx) })
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return s, stop
}

func (w *world) until(seconds float64) {
	time.Sleep(time.Until(w.began.Add(time.Duration(seconds * float64(time.Second)))))
	synctest.Wait()
}

func ask(s *Schedules, by api.Caller, handle func(*Schedules, *api.Request) (any, error), name, body string) (any, error) {
	r := httptest.NewRequest(http.MethodPut, "/", strings.NewReader(body))
	r.SetPathValue("schedule", name)
	return handle(s, &api.Request{Request: r, Caller: by})
}

func (w *world) do(s *Schedules, handle func(*Schedules, *api.Request) (any, error), name, fields string) {
	w.t.Helper()
	_, err := ask(s, api.Caller{}, handle, name, `{"queue":"q","job":"j",`+fields+"}")
	w.check(err)
}

// hasSent compares the messages of a schedule since the last call, each as its second and its payload.
func (w *world) hasSent(name, want string) {
	w.t.Helper()
	var got []string
	w.locked(func() {
		w.sent = slices.DeleteFunc(w.sent, func(m drivers.Message) bool {
			due, _ := time.Parse(time.RFC3339, m.Headers[schedule.HeaderTime][0])
			if m.Headers[schedule.HeaderName][0] != name {
				return false
			}
			got = append(got, fmt.Sprint(due.Sub(w.began).Seconds(), string(m.Payload)))
			return true
		})
	})
	if strings.Join(got, " ") != want {
		w.t.Fatalf("%s has sent %q, want %q", name, got, want)
	}
}

func TestEachTimeOnceThroughChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		a, stopA := w.start()
		b, _ := w.start()
		w.start()
		w.until(1.5)
		w.do(a, set, "s", `"every":"10s","payload":"a"`)
		w.until(5)
		stopA()
		w.until(25)
		w.do(b, set, "s", `"every":"10s","payload":"b"`)
		w.until(35)
		w.do(b, set, "s", `"every":"4s","payload":"c"`)
		w.until(41)
		w.do(b, pausing(true), "s", "")
		w.do(b, set, "s", `"every":"4s","payload":"d","missed":"all"`)
		w.until(141)
		w.do(b, pausing(false), "s", "")
		w.until(149)
		w.do(b, remove, "s", "")
		w.until(200)
		w.hasSent("s", "10a 20a 30b 36c 40c 144d 148d")
	})
}

// A change comes between the claim of a time and its end, and then while earlier times are still to be sent.
func TestChangeOfTimesLosesNoTime(t *testing.T) {
	inWorld(t, func(w *world) {
		_, stop := w.start()
		other := w.idle()
		w.do(other, set, "s", `"every":"5s"`)
		w.locked(func() { w.onSend = func() { w.do(other, set, "s", `"every":"7s"`) } })
		w.until(15)
		stop()
		w.until(30)
		w.do(other, set, "s", `"every":"4s"`)
		w.until(37)
		w.do(other, set, "s", `"every":"20s"`)
		w.start()
		w.until(61)
		w.hasSent("s", "5 12 19 26 32 36 40 60")
	})
}

// Three hosts die in a row while they send, so the schedule waits for their claims for 90 seconds. This broker drops no repeats.
func TestDeathsInARowLoseNoTime(t *testing.T) {
	for every, want := range map[string]string{"20s": "20 20 20 20 40 60 80 100 120", "7s": "20 20 20 20 40 60 80 89 96 103 110 117"} {
		inWorld(t, func(w *world) {
			w.do(w.idle(), set, "s", `"every":"20s"`)
			deaths := 0
			var die func()
			die = func() {
				w.locked(func() {
					if deaths++; deaths < 3 {
						w.onSend = die
					}
				})
				runtime.Goexit()
			}
			w.onSend = die
			for range 4 {
				w.start()
			}
			w.until(85)
			w.do(w.idle(), set, "s", `"every":"`+every+`"`)
			w.until(121)
			w.hasSent("s", want)
		})
	}
}

func TestMissedTimesOfStoredSchedules(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, missed := range []string{"last", "all", "none"} {
			w.do(w.idle(), set, missed, `"every":"100s","missed":"`+missed+`"`)
		}
		w.until(390)
		w.start()
		w.until(401)
		w.hasSent("last", "300 400")
		w.hasSent("all", "100 200 300 400")
		w.hasSent("none", "400")
	})
}

// A pause ends the messages for missed times. Only the times of the last minute are still sent.
func TestPauseEndsACatchUp(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(w.idle(), set, "s", `"every":"50s","missed":"all"`)
		w.until(420)
		w.onSend = func() { w.do(w.idle(), pausing(true), "s", "") }
		w.start()
		w.until(600)
		w.hasSent("s", "50 400")
	})
}

func TestStoredScheduleSkips(t *testing.T) {
	inWorld(t, func(w *world) {
		s, _ := w.start()
		w.check(drivers.FirstError(w.queue.Send(w.t.Context(), []drivers.Message{{ID: "id", Job: "j"}})))
		w.do(s, set, "s", `"every":"10s","overlap":"skip"`)
		w.until(35)
		var h drivers.Header
		w.locked(func() { h = w.sent[0].Headers })
		s.noteEnd(w.t.Context(), ending{"q", "another", "forged", h}, true)
		w.until(45)
		s.noteEnd(w.t.Context(), ending{"q", "j", "id", h}, true)
		w.until(65)
		w.hasSent("s", "10 50")
	})
}

func TestFailuresAreShownAndMadeUp(t *testing.T) {
	for name, fail := range map[string]func(w *world, on bool){
		"quota":  func(w *world, on bool) { w.full = on },
		"closed": func(w *world, on bool) { w.failure = map[bool]error{true: drivers.ErrClosed}[on] },
	} {
		inWorld(t, func(w *world) {
			s, _ := w.start()
			w.do(s, set, "s", `"every":"10s"`)
			w.locked(func() { fail(w, true) })
			w.until(25)
			if all := s.problems(nil); len(all) != 1 || !strings.Contains(all[0].Text, "cannot send") {
				t.Errorf("%s: the problems are %+v", name, all)
			}
			w.locked(func() { fail(w, false) })
			w.until(45)
			w.hasSent("s", "10 20 30 40")
			if all := s.problems(nil); len(all) != 0 {
				t.Errorf("%s: the problems stay: %+v", name, all)
			}
		})
	}
}

func TestRestoredStore(t *testing.T) {
	for _, emptied := range []bool{false, true} {
		inWorld(t, func(w *world) {
			s, stop := w.start()
			w.do(s, set, "edited", `"every":"1h","payload":"old"`)
			w.do(s, set, "removed", `"every":"10s"`)
			backup := map[string][]byte{}
			for _, key := range []string{changesKey, entryPrefix + "edited", entryPrefix + "removed"} {
				backup[key], _ = w.bucket.Get(w.t.Context(), []byte(key))
			}
			w.do(s, set, "edited", `"every":"10s","payload":"new"`)
			w.do(s, set, "added", `"every":"10s"`)
			w.do(s, remove, "removed", "")
			for i := range maxChanges {
				w.do(s, set, "filler", fmt.Sprintf(`"every":"%dd"`, i+1))
			}
			w.until(19.9)
			w.check(w.bucket.Clear(w.t.Context()))
			for key, value := range backup {
				if !emptied {
					w.check(w.bucket.Put(w.t.Context(), []byte(key), value, 0))
				}
			}
			w.until(25)
			stop()
			w.start()
			w.until(31)
			w.hasSent("edited", "10new 20new 30new")
			w.hasSent("added", "10 20 30")
			w.hasSent("removed", "")
		})
	}
}

// The store loses a change before the host that has made it polls again.
func TestStoreLosesTheLastChange(t *testing.T) {
	for want, handle := range map[string]func(*Schedules, *api.Request) (any, error){"10new 20new": set, "": remove} {
		inWorld(t, func(w *world) {
			s, stop := w.start()
			w.do(s, set, "s", `"every":"10s","payload":"old"`)
			w.until(4.05)
			restore := w.backUp("s")
			w.do(s, handle, "s", `"every":"10s","payload":"new"`)
			restore()
			w.until(15)
			stop()
			w.start()
			w.until(21)
			w.hasSent("s", want)
		})
	}
}

// backUp saves the list and one schedule.
func (w *world) backUp(name string) (restore func()) {
	backup := map[string][]byte{}
	for _, key := range []string{changesKey, entryPrefix + name} {
		backup[key], _ = w.bucket.Get(w.t.Context(), []byte(key))
	}
	return func() {
		for key, value := range backup {
			w.check(w.bucket.Put(w.t.Context(), []byte(key), value, 0))
		}
	}
}

// poll lets hosts look at the store, one after the other.
func (w *world) poll(hosts ...*Schedules) {
	for _, s := range hosts {
		_, err := s.store.refresh(w.t.Context())
		w.check(err)
	}
}

func TestStoreLosesARepair(t *testing.T) {
	inWorld(t, func(w *world) {
		s := w.idle()
		w.do(s, set, "s", `"every":"10s","payload":"old"`)
		restore := w.backUp("s")
		w.do(s, set, "s", `"every":"10s","payload":"new"`)
		for range 2 {
			restore()
			w.poll(s)
		}
		w.start()
		w.until(11)
		w.hasSent("s", "10new")
	})
}

func TestRepairByAHostThatHasMissedARemoval(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.idle(), w.idle()
		w.do(a, set, "s", `"every":"10s"`)
		w.poll(b)
		w.do(a, remove, "s", "")
		w.check(w.bucket.Clear(w.t.Context()))
		w.poll(a, b, a)
		w.start()
		w.until(11)
		w.hasSent("s", "")
	})
}

// The host's copy is from a time when a message was running. The queue is never empty, so no search finds that message's end.
func TestRepairWaitsForNoEarlierMessage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.check(drivers.FirstError(w.queue.Send(w.t.Context(), []drivers.Message{{ID: "id", Job: "j"}})))
		s, _ := w.start()
		w.do(s, set, "s", `"every":"10s","overlap":"skip"`)
		w.until(11)
		w.do(s, set, "s", `"every":"10s","overlap":"skip","payload":"b"`)
		s.noteEnd(w.t.Context(), ending{"q", "j", "id", w.sent[0].Headers}, true)
		w.check(w.bucket.Clear(w.t.Context()))
		w.until(21)
		w.hasSent("s", "10 20b")
	})
}

func TestScheduleThatIsNoLongerHeldBeginsWithItsNextTime(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(w.idle(), set, "s", `"every":"10s","missed":"all"`)
		w.owners["j"] = ownership.Owner{ID: "1", Plan: "p", Customer: "acme"}
		s, _ := w.start()
		w.until(45)
		w.do(s, set, "s", `"every":"10s","missed":"all","job":"other"`)
		w.until(61)
		w.hasSent("s", "50 60")
	})
}

func TestErasureLeavesTheNextHolderOfAName(t *testing.T) {
	inWorld(t, func(w *world) {
		w.config.Customer = "header:Customer"
		behind := w.idle()
		w.do(behind, set, "s", `"every":"10s","customer":"acme"`)
		other := w.idle()
		w.do(other, remove, "s", "")
		w.do(other, set, "s", `"every":"10s","customer":"bolt"`)
		w.check(behind.store.remove(w.t.Context(), "s", func(e *entry) bool { return e.Customer == "acme" }))
		w.start()
		w.until(11)
		w.hasSent("s", "10")
	})
}

func TestZoneIsSpelledAsOnAllHosts(t *testing.T) {
	if _, err := sharedZone("Mexico/BajaSur"); err != nil {
		t.Fatal(err)
	}
	_, elsewhere := sharedZone("mexico/bajasur")
	if _, here := sharedZone("mexico/bajasur"); here != elsewhere {
		t.Errorf("%v here, but %v on a host that has not used the zone", here, elsewhere)
	}
}

// A host that the list has overtaken reads everything, and does not bring back what was removed meanwhile.
func TestHostFarBehind(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.idle(), w.idle()
		w.do(a, set, "removed", `"every":"1h"`)
		w.do(b, set, "kept", `"every":"1h"`)
		w.do(a, remove, "removed", "")
		for i := range maxChanges + 10 {
			w.do(a, set, fmt.Sprint("s", i), `"every":"1h"`)
		}
		w.check(w.bucket.Put(w.t.Context(), keyOf("newer"), []byte(`{"format":2}`), 0))
		page, err := b.list(w.t.Context(), func(s Status) bool { return s.Stored }, 0)
		if len(page.Items) != maxChanges+11 || err != nil || len(b.problems(nil)) != 1 {
			t.Errorf("the host has %d schedules, %v, and the problems %v", len(page.Items), err, b.problems(nil))
		}
		w.do(b, remove, "newer", "")
		if page, _ = b.list(w.t.Context(), func(Status) bool { return true }, 2); !page.More || page.Items[1].Schedule != "kept" || b.problems(nil) != nil {
			t.Errorf("the first page is %+v, with the problems %v", page, b.problems(nil))
		}
	})
}

func TestPlansAndTokens(t *testing.T) {
	inWorld(t, func(w *world) {
		w.config.Customer = "header:Customer"
		w.owners["a"], w.owners["b"] = ownership.Owner{ID: "1", Plan: "p", Customer: "acme"}, ownership.Owner{ID: "2", Plan: "p", Customer: "bolt"}
		w.config.Plans = map[string]config.Plan{"p": {Customer: config.CustomerLimits{Schedules: new(2), ScheduleInterval: 24 * time.Hour}}}
		w.owners["c"], w.config.Plans["q"] = ownership.Owner{ID: "3", Plan: "q", Customer: "acme"}, w.config.Plans["p"]
		s := w.idle()
		w.do(s, set, "elsewhere", `"job":"c","cron":"@yearly"`) // counts only in its own plan
		tokenOf := func(customer string) api.Caller {
			return api.Caller{Places: []string{"q/*"}, Scope: ownership.Scope{Token: "t", Plans: []string{"p"}, Customer: customer}, OwnerOf: s.site.Owners}
		}
		for _, c := range []struct{ by, name, fields, want string }{
			{"acme", "one", `"job":"a","cron":"30 2 * * *","timezone":"Europe/Paris"`, ""},
			{"acme", "two", `"job":"a","cron":"0 1,23 1,2 * *"`, "2h apart"},
			{"acme", "two", `"job":"a","every":"1d","customer":"bolt"`, "belongs to the customer acme"},
			{"acme", "two", `"job":"a","every":"1d","headers":{"Guesthand-Priority":["high"]}`, "high priority"},
			{"acme", "two", `"job":"a","every":"1d","headers":{"Guesthand-Parent":["x"]}`, "not one that a producer can set"},
			{"acme", "two", `"job":"b","every":"1d"`, "not allowed"},
			{"acme", "two", `"job":"own","every":"1d"`, "not allowed"},
			{"acme", "fixed", `"job":"a","every":"1d"`, "belongs to others"},
			{"acme", "two", `"job":"a","every":"1d","headers":{"customer":["bolt"]}`, ""},
			{"acme", "two", `"job":"a","every":"1d","payload":"again"`, ""},
			{"acme", "three", `"job":"a","every":"1d"`, "allows the customer acme 2"},
			{"bolt", "two", `"job":"b","every":"1d"`, "belongs to others"},
			{"bolt", "three", `"job":"b","every":"1d"`, ""},
		} {
			if _, err := ask(s, tokenOf(c.by), set, c.name, `{"queue":"q",`+c.fields+"}"); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s sets %s to %s: %v, want %q", c.by, c.name, c.fields, err, c.want)
			}
		}
		w.owners["a"] = w.owners["b"] // the job has another customer now
		for _, handle := range []func(*Schedules, *api.Request) (any, error){show, remove, pausing(true)} {
			if _, err := ask(s, tokenOf("bolt"), handle, "two", ""); !errors.Is(err, drivers.ErrNotFound) {
				t.Errorf("another customer reaches the schedule: %v", err)
			}
		}
		w.config.Plans["p"] = config.Plan{Customer: config.CustomerLimits{ScheduleInterval: 48 * time.Hour}}
		for day := 1.0; day <= 4; day++ {
			w.until(day*86400 - 5)
			_, stop := w.start()
			w.until(day*86400 + 5)
			stop()
		}
		if customer, _ := w.sent[0].Headers.Get("Customer"); customer != "bolt" {
			t.Errorf("the message names the customer %q", customer)
		}
		w.hasSent("two", "")
		w.hasSent("three", "86400 259200")
		if n, err := s.Erase(w.t.Context(), &feature.Erasure{Customer: "acme", Again: true}); n != 0 || err != nil {
			t.Errorf("a repeat of an earlier erasure has erased %d, %v", n, err)
		}
		if n, err := s.Erase(w.t.Context(), &feature.Erasure{Customer: "acme"}); n != 3 || err != nil || len(s.store.slots) != 1 {
			t.Errorf("erased %d, %v, and left %v", n, err, s.store.slots)
		}
	})
}

func TestPauseKeepsEarlierTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(w.idle(), set, "s", `"every":"10s"`)
		w.until(25)
		w.do(w.idle(), pausing(true), "s", "")
		w.start()
		w.until(100)
		w.hasSent("s", "10 20")
	})
}

// The operator's payload must not reach a customer who takes the job's name, and no time of the hold is owed.
func TestHeldScheduleIsAProblem(t *testing.T) {
	inWorld(t, func(w *world) {
		s, _ := w.start()
		w.do(s, set, "s", `"every":"10s"`)
		w.locked(func() { w.owners["j"] = ownership.Owner{ID: "1", Customer: "acme"} })
		w.until(115)
		if all := s.problems(nil); len(all) != 1 || !strings.Contains(all[0].Text, "another owner") {
			t.Errorf("the problems are %+v", all)
		}
		w.do(s, set, "s", `"every":"20s","job":"k"`)
		w.until(121)
		w.hasSent("s", "120")
	})
}

// An import brings entries without a change of the list, and a full store takes no longer list.
func TestChangesWithoutTheList(t *testing.T) {
	inWorld(t, func(w *world) {
		a, _ := w.start()
		b, _ := w.start()
		w.do(a, set, "old", `"every":"1h"`)
		w.until(25)
		text, err := w.bucket.Get(w.t.Context(), keyOf("old"))
		w.check(errors.Join(err, w.bucket.Put(w.t.Context(), keyOf("imported"), text, 0)))
		w.until(50)
		w.locked(func() { w.full = true })
		w.do(a, remove, "old", "")
		w.until(75)
		if all := b.store.entries(func(*entry) bool { return true }); len(all) != 1 || all[0].parsed.Name != "imported" {
			t.Errorf("the other host has %v", all)
		}
	})
}

func TestWrongDefinitions(t *testing.T) {
	inWorld(t, func(w *world) {
		for fields, want := range map[string]string{
			`"payload":"x"`:                                                      "either cron",
			`"cron":"0 6 * *"`:                                                   "4 of 5 fields",
			`"cron":"0 6 30 2 *"`:                                                "never comes",
			`"cron":"@daily","timezone":"Mars"`:                                  "is not a time zone",
			`"cron":"@daily","timezone":"localtime"`:                             "is not a time zone",
			`"every":60`:                                                         "are strings",
			`"every":"` + strings.Repeat("0", 300) + `1m"`:                       "256 bytes",
			`"every":"1500ms"`:                                                   "whole seconds",
			`"every":"1m","timezone":"Asia/Tokyo"`:                               "use cron",
			`"every":"1m","missed":"some"`:                                       "last, none or all",
			`"every":"1m","evry":"1m"`:                                           "unknown field",
			`"every":"1m","headers":{"A":[]}`:                                    "has no value",
			`"every":"1m","customer":"acme"`:                                     `add customer = "header:Customer"`,
			`"every":"1m","overlap":"skip","missed":"all"`:                       "contradicts",
			`"every":"1m","headers":{"guesthand-key":["k"]}`:                     "for each message",
			`"every":"1m","payload":"` + strings.Repeat("x", MaxContent+1) + `"`: "32768 bytes",
		} {
			if _, err := ask(w.idle(), api.Caller{}, set, "s", `{"queue":"q","job":"j",`+fields+"}"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.80s: %v, want %q", fields, err, want)
			}
		}
	})
}

// Never change these bytes.
func TestFormat1(t *testing.T) {
	inWorld(t, func(w *world) {
		const stored = `{"every":"10s","queue":"q","job":"j","payload_base64":"YQ==","headers":{"A":["b"]},"revision":5,"shortest_ns":10000000000,` +
			`"since":"2000-01-01T00:00:03Z","owed":["2000-01-01T00:00:02Z"],"state":{"last":"2000-01-01T00:00:01Z","times":"","digest":""}}`
		w.check(w.bucket.Put(w.t.Context(), []byte("schedule/s"), []byte(stored), 0))
		w.check(w.bucket.Put(w.t.Context(), []byte("changes"), []byte(`{"changes":[{"at":5,"name":"s"}]}`), 0))
		e, err := readEntry(w.t.Context(), w.bucket, "s")
		if text, _ := json.Marshal(e); err != nil || string(text) != stored {
			t.Errorf("the entry is written as %s, %v", text, err)
		}
		w.until(4)
		w.start()
		w.until(11)
		w.hasSent("s", "2a 10a")
	})
}
