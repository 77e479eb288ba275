package customers_test

import (
	"bytes"
	"errors"
	"io/fs"
	"mime/multipart"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

const shopConfig = `
queues.other.broker = "b"
ledger.payloads = "4KiB"
handlers.job = { timeout = "2h", record = { share = 1.0 } }
handlers.effects.kv = {}
plans.basic = { kv = { max_keys = 100, max_bytes = "1MiB" }, customer.waiting = "1MiB" }
plans.pro = {}
[admin.tokens]
backend = { token = "env:BACKEND", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "*" }
support = { token = "env:SUPPORT", roles = ["operate"], plans = ["basic"], customer = "*" }
acme = { token = "env:ACME", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "acme" }
team = { token = "env:TEAM", roles = ["operate"], queues = ["q/job"] }
reader = { token = "env:READER", roles = ["read"] }
`

// The payloads that make the handler "job" succeed, and leave a dead letter.
const succeeds, dies = "0", "12"

var pauseForADay = hosttest.Op('r', "", 86_400_000<<8|int64(abi.CodePause), "")

var errBroker = errors.New("the broker is away")

// shop is a site of a product with customers.
type shop struct{ *featuretest.Site }

func inShop(t *testing.T, test func(*testing.T, shop)) {
	t.Helper()
	featuretest.Run(t, shopConfig, func(t *testing.T, s *featuretest.Site) { test(t, shop{s}) })
}

func of(h *featuretest.Host) *customers.Customers { return featuretest.Of[customers.Customers](h) }

// ship deploys hosttest.Effects with one secret.
func (s shop) ship(h *featuretest.Host, job, plan, customer string) {
	s.T.Helper()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	checktest.OK(s.T, "writing the form", errors.Join(form.WriteField("secrets", `{"API_KEY":"a-secret-value"}`),
		form.WriteField("module", string(hosttest.Effects(s.T))), form.Close()))
	h.Call("POST /v1/handlers/"+job+"/versions?plan="+plan+"&customer="+customer, body.Bytes(), "Content-Type",
		form.FormDataContentType()).OK()
	s.Pass(3 * time.Second)
}

// effect returns a message for a handler that is hosttest.Effects.
func effect(id, job, customer string, ops ...string) drivers.Message {
	m := featuretest.Message(id, customer, strings.Join(ops, ""))
	m.Job = job
	return m
}

func put(key, value string) string { return hosttest.Op('p', key, 0, value) }
func die(text string) string       { return hosttest.Op('r', "", int64(abi.CodePermanent), text) }

func later(m drivers.Message) drivers.Message {
	m.NotBefore = time.Now().Add(24 * time.Hour)
	return m
}

// run sends messages one after the other, and waits until they have ended.
func (s shop) run(h *featuretest.Host, ms ...drivers.Message) {
	s.T.Helper()
	for _, m := range ms {
		h.Put(m)
		h.Ended(m.ID)
		s.Pass(10 * time.Millisecond)
	}
}

// runs returns the sorted ids of the runs in a host's own ledger.
func (s shop) runs(h *featuretest.Host) string {
	s.T.Helper()
	l := of(h).Ledger()
	checktest.OK(s.T, "writing the ledger", l.Flush(s.T.Context()))
	var ids []string
	for _, r := range checktest.Must(l.Runs(s.T.Context(), ledger.Filter{}))(s.T) {
		ids = append(ids, r.ID)
	}
	return strings.Join(slices.Sorted(slices.Values(ids)), " ")
}

// dead returns the ids of a queue's dead letters, the oldest first.
func (s shop) dead(h *featuretest.Host, queue string) string {
	s.T.Helper()
	var ids []string
	for _, l := range checktest.Must(checktest.Must(h.Dead(s.T.Context(), queue))(s.T).ListDead(s.T.Context(), "", 100))(s.T) {
		ids = append(ids, l.ID)
	}
	return strings.Join(ids, " ")
}

// depth returns the number of unfinished messages in the queue "q".
func (s shop) depth() int {
	s.T.Helper()
	q := checktest.Must(s.Broker.OpenQueue(s.T.Context(), drivers.QueueOptions{Name: "q", SendOnly: true}))(s.T)
	return checktest.Must(q.Counts(s.T.Context()))(s.T).Depth
}

// storedList returns the list without its revisions.
func (s shop) storedList() string {
	s.T.Helper()
	text := checktest.Must(s.Bucket(membership.Bucket).Get(s.T.Context(), []byte("customers")))(s.T)
	return regexp.MustCompile(`,?"revisions":\[.*?]`).ReplaceAllString(string(text), "")
}

// storeList does what another host does when it changes the list.
func (s shop) storeList(text string) {
	s.T.Helper()
	b := s.Bucket(membership.Bucket)
	checktest.OK(s.T, "storing the list", errors.Join(b.Put(s.T.Context(), []byte("customers"), []byte(text), 0),
		b.Put(s.T.Context(), []byte("customers.version"), []byte(featuretest.Env(text)), 0)))
}

// cutOff makes all calls of a host to the bucket of the hosts fail. The host still runs messages.
func (s shop) cutOff(host string) {
	s.Fail(func(c featuretest.Call) error {
		if c.Host == host && c.Bucket == membership.Bucket {
			return errBroker
		}
		return nil
	})
}

// values returns all values of a bucket.
func (s shop) values(bucket string) (all string) {
	s.T.Helper()
	b := s.Bucket(bucket)
	keys, _, err := b.ListKeys(s.T.Context(), nil, "", 1000)
	checktest.OK(s.T, "listing "+bucket, err)
	for _, key := range keys {
		all += string(checktest.Must(b.Get(s.T.Context(), key))(s.T))
	}
	return all
}

// disk returns the files that have a host's runs, results and recordings.
func (s shop) disk(h *featuretest.Host) (all string) {
	s.T.Helper()
	data := os.DirFS(h.Config().Data)
	for _, pattern := range []string{"*.db*", "records/*/*.jsonl"} {
		for _, name := range checktest.Must(fs.Glob(data, pattern))(s.T) {
			all += string(checktest.Must(os.ReadFile(filepath.Join(h.Config().Data, name)))(s.T))
		}
	}
	return all
}

func contains(t *testing.T, where, text, part string, want bool) {
	t.Helper()
	if got := strings.Contains(text, part); got != want {
		t.Errorf("%s has %q: %v, want %v", where, part, got, want)
	}
}
