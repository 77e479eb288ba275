package embeddeddriver_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

var (
	threePeers = []string{"a.example:6222", "b.example:6222", "c.example:6222"}
	secret     = strings.Repeat("secret", 6)
)

// Settings that cannot form a cluster are refused, and the error says what would be right.
func TestClusterSettings(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]drivers.Settings{
		"peers: has 2 of at least 3 hosts: the cluster works while more than half of its hosts run, so two hosts would " +
			"stop as soon as either one does": {"peers": threePeers[:2], "secret": secret},
		`self: "d.example:6222" is not one of the peers; write one of a.example:6222`: {
			"peers": threePeers, "self": "d.example:6222", "secret": secret},
		"secret: is missing; all hosts of the cluster need the same one": {"peers": threePeers},
		"secret: has 6 characters and could be guessed":                  {"peers": threePeers, "secret": "secret"},
		"self: has an effect only in a cluster; add peers":               {"self": "a.example:6222"},
		"secret: has an effect only in a cluster; add peers":             {"secret": secret},
		"listen: is not possible with self = \"none\"": {
			"peers": threePeers, "self": "none", "secret": secret, "listen": "127.0.0.1:0"},
		"peers: has a.example:6222 twice": {"peers": append(threePeers[:2:2], threePeers[0]), "secret": secret},
		"peers: has a.example:6222 and a.example:6223, but each host also uses the port after its own": {
			"peers": []string{"a.example:6222", "a.example:6223", "b.example:6222"}, "secret": secret},
	} {
		key, err := embeddeddriver.Kind.Check(s)
		if got := fmt.Sprintf("%s: %v", key, err); !strings.HasPrefix(got, want) {
			t.Errorf("%v\n got %s\nwant %s", s, got, want)
		}
	}
	if key, err := embeddeddriver.Kind.Check(drivers.Settings{"peers": threePeers, "secret": secret}); err != nil {
		t.Errorf("a good cluster: %s %v", key, err)
	}
	for _, s := range embeddeddriver.Kind.Settings {
		if s.Name != "peers" {
			continue
		}
		for _, bad := range []string{"a.example", "a.example:", ":6222", "a.example:0", "a.example:65535", "a.example:http"} {
			if s.Check(bad) == nil {
				t.Errorf("the peer %q is accepted", bad)
			}
		}
	}
}

// trio is the options of three hosts that are one broker, each with a loopback address of its own.
func trio(t testing.TB) []embeddeddriver.Options {
	t.Helper()
	all := make([]embeddeddriver.Options, 3)
	peers := make([]string, len(all))
	for i := range peers {
		peers[i] = fmt.Sprintf("127.%d.%d.%d:6222", os.Getpid()%250+1, rand.N(250), i+1)
		l, err := net.Listen("tcp", peers[i])
		if err != nil {
			t.Skipf("the hosts need loopback addresses of their own: %v", err)
		}
		l.Close()
	}
	for i := range all {
		all[i] = embeddeddriver.Options{Dir: filepath.Join(t.TempDir(), "broker"), Peers: peers, Self: peers[i], Secret: secret}
	}
	return all
}

// together opens hosts at the same time, since none is ready alone.
func together(t testing.TB, all ...embeddeddriver.Options) []*embeddeddriver.Driver {
	t.Helper()
	ds := make([]*embeddeddriver.Driver, len(all))
	var opening sync.WaitGroup
	for i, o := range all {
		opening.Go(func() {
			var err error
			if ds[i], err = embeddeddriver.Open(t.Context(), o); err != nil {
				t.Error(err)
			}
		})
	}
	opening.Wait()
	if t.Failed() {
		t.FailNow()
	}
	for _, d := range ds {
		t.Cleanup(func() { queuetest.Close(t, d) })
	}
	return ds
}

// A cluster would delete the messages of a single host, so that store is refused. Import carries it over while the
// cluster works: messages with their counts, delays, dead letters and values.
func TestImport(t *testing.T) {
	t.Parallel()
	const n = 10_000
	all := trio(t)
	single := filepath.Join(t.TempDir(), "one host")
	fillSingle(t, single, n)
	filled := time.Now()

	joining := all[0]
	joining.Dir = single
	_, err := embeddeddriver.Open(t.Context(), joining)
	if err == nil || !strings.Contains(err.Error(), "guesthand cluster import '"+single+"-single'") {
		t.Fatalf("a cluster opened the store of a single host: %v", err)
	}

	ds := together(t, all...)
	refusesStrangers(t, all[0])
	q := queuetest.Open(t, ds[0], drivers.QueueOptions{Name: "q", Create: true})
	load := make(chan int)
	stop := make(chan struct{})
	go func() {
		sent := 0
		defer func() { load <- sent }()
		for {
			select {
			case <-stop:
				return
			default:
				m := drivers.Message{Job: "job", ID: "new" + strconv.Itoa(sent)}
				if err := drivers.FirstError(q.Send(t.Context(), []drivers.Message{m})); err != nil {
					t.Error(err)
					return
				}
				sent++
			}
		}
	}()
	between := ""
	all[1].AfterValues = func(ctx context.Context, _, to drivers.KeyValue) error {
		b, err := to.OpenBucket(ctx, drivers.BucketOptions{Name: "values", Existing: true})
		if err != nil {
			return err
		}
		value, err := b.Get(ctx, []byte("key"))
		_, notMoved := q.(drivers.Finder).FindWaiting(ctx, "1")
		between = fmt.Sprintf("%s %t", value, errors.Is(notMoved, drivers.ErrNotFound))
		return err
	}
	moved, err := embeddeddriver.Import(t.Context(), all[1], single)
	if between != "second true" {
		t.Errorf("AfterValues has found %q, want the value and no message", between)
	}
	close(stop)
	fresh := <-load
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("moved %+v, and %d new messages were sent meanwhile", moved, fresh)

	got := map[string]drivers.Delivery{}
	for len(got) < n-1+fresh {
		ds, err := q.Receive(t.Context(), 500)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range ds {
			got[d.ID] = *d
		}
		queuetest.SettleAll(t, q, drivers.Ack, ds...)
	}
	for i := 1; i < n; i++ {
		d, found := got[strconv.Itoa(i)]
		want := i % 2 * 3
		if !found || d.Carry.Failures != want || d.Carry.Stalls != 0 || string(d.Carry.State) != strings.Repeat("s", want) {
			t.Fatalf("message %d: found %v, carry %+v, want %d failures", i, found, d.Carry, want)
		}
		if d.EnqueuedAt.After(filled) {
			t.Fatalf("message %d has a new time, so it would neither find its journal nor meet its cancellation", i)
		}
	}
	dead, err := q.(drivers.DeadLetters).ListDead(t.Context(), "", 10)
	if err != nil || len(dead) != 1 || dead[0].ID != "0" || dead[0].Tally.Failures != 7 {
		t.Errorf("dead letters %+v, %v", dead, err)
	}
	b, err := ds[2].OpenBucket(t.Context(), drivers.BucketOptions{Name: "values"})
	if err != nil {
		t.Fatal(err)
	}
	if v, err := b.Get(t.Context(), []byte("key")); string(v) != "second" {
		t.Errorf("value %q, %v", v, err)
	}
	checkCustom(t, ds[1])
}

// refusesStrangers checks that a host without the cluster's secret cannot join.
func refusesStrangers(t *testing.T, o embeddeddriver.Options) {
	t.Helper()
	o.Self, o.Secret = embeddeddriver.Guest, strings.Repeat("guess", 8)
	if d, err := embeddeddriver.Open(t.Context(), o); err == nil {
		queuetest.Close(t, d)
		t.Error("a host with another secret was let in")
	}
	for _, port := range []string{":6222", ":6223"} {
		address := strings.TrimSuffix(o.Peers[0], ":6222") + port
		plain, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		stranger(t, plain)
		plain, err = net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		stranger(t, tls.Client(plain, &tls.Config{InsecureSkipVerify: true}))
	}
}

// stranger speaks to a host without a certificate, and closes the connection.
func stranger(t *testing.T, c net.Conn) {
	t.Helper()
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	_, err := io.WriteString(c, "CONNECT {\"verbose\":true}\r\nPING\r\n")
	said, readErr := io.ReadAll(c)
	if errors.Is(readErr, os.ErrDeadlineExceeded) || strings.Contains(string(said), "PONG") || strings.Contains(string(said), "+OK") {
		t.Errorf("%s serves strangers: %q, %v, %v", c.RemoteAddr(), said, err, readErr)
	}
}

// A host finds its own entry among the peers.
func TestFindSelf(t *testing.T) {
	t.Parallel()
	const other, another = "198.51.100.7:6222", "203.0.113.7:6222" // addresses for documentation
	self, err := embeddeddriver.FindSelf(t.Context(), []string{other, "127.0.0.1:6222", another})
	if err != nil || self != "127.0.0.1:6222" {
		t.Errorf("found %q, %v", self, err)
	}
	for want, peers := range map[string][]string{
		"none of the peers has an address of this machine": {other, another},
		"no such host: no such host":                       {other, another, "no such host:6222"},
		"are all addresses of this machine":                {"127.0.0.1:6222", "127.0.0.2:6222", other},
	} {
		if _, err := embeddeddriver.FindSelf(t.Context(), peers); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", peers, err)
		}
	}
}

func TestAbsent(t *testing.T) {
	t.Parallel()
	all := trio(t)
	ds := together(t, all...)
	if got := ds[0].Damage(); got != nil {
		t.Errorf("Damage() = %v in a cluster, want none", got)
	}
	await := func(want string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			got := fmt.Sprint(ds[0].Absent())
			if got == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("Absent() = %s, want %s", got, want)
			}
		}
	}
	await("[] 1")
	queuetest.Close(t, ds[2])
	await("[" + all[2].Self + "] 0")
}

// Only the host that is named is removed from a cluster, even if others are away.
func TestLostHost(t *testing.T) {
	t.Parallel()
	members := func(states ...string) (ms []embeddeddriver.Member) {
		for _, s := range states {
			peer, state, _ := strings.Cut(s, " ")
			ms = append(ms, embeddeddriver.Member{Peer: peer, State: state})
		}
		return ms
	}
	for _, tt := range []struct {
		size     int
		ms       []embeddeddriver.Member
		old, new string
		want     string // the address, or an error
	}{
		{3, members("a current", "b current", "c away", "d behind"), "c", "d", "c"},
		{3, members("a current", "c away", "c behind", "unknown away"), "c", "c", "c"},
		{3, members("a current", "b current", "unknown away", "d current"), "c", "d", "unknown"},
		{3, members("a current", "b current", "unknown away"), "b", "a", "b is still running"},
		{3, members("a current", "b current", "d current"), "c", "d", ""},
		{5, members("a current", "b current", "unknown away", "d current", "f current"), "e", "f", ""}, // run again
		{5, members("a current", "b current", "unknown away", "unknown away", "f current", "d current"), "e", "f", "2 hosts are away"},
		{3, members("a current", "b current", "c away"), "c", "d", "d has not joined"},
	} {
		got, err := embeddeddriver.Lost(tt.size, tt.ms, tt.old, tt.new)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("replace %s %s in %v: %q, want %q", tt.old, tt.new, tt.ms, got, tt.want)
		}
	}
}

// fillSingle makes the store of a single host with n messages. Every second one has failed three times, and the first
// is dead.
func fillSingle(t *testing.T, dir string, n int) {
	t.Helper()
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "q", Create: true, Lease: time.Minute})
	ids := make([]string, n)
	for i := range ids {
		ids[i] = strconv.Itoa(i)
	}
	queuetest.SendIDs(t, q, ids...)
	var ss []drivers.Settlement
	for _, m := range queuetest.Take(t, q, n) {
		i, err := strconv.Atoi(m.ID)
		if err != nil {
			t.Fatal(err)
		}
		s := drivers.Settlement{Delivery: m, Verdict: drivers.Requeue, Carry: m.Carry}
		if i%2 == 1 {
			s.Carry.Failures, s.Carry.State = 3, []byte("sss")
			s.Delay = time.Duration(i%3) * time.Second
		}
		if i == 0 {
			s.Verdict, s.Death, s.Carry.Failures = drivers.Dead, &drivers.Death{Reason: "test"}, 7
		}
		ss = append(ss, s)
	}
	for some := range slices.Chunk(ss, 100) { // with all at once, the server may answer too late
		queuetest.Settle(t, q, some...)
	}
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "values"})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []string{"first", "second"} {
		if err := b.Put(t.Context(), []byte("key"), []byte(v), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	fillCustom(t, d)
	if err := d.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// customNames are those of a queue that does not use the usual ones.
var customNames = map[string]string{"stream": "ORDERS", "subject": "orders.>", "consumer": "workers", "dead_stream": "ORDERS-dead"}

// fillCustom adds three messages of the largest size, with other names on the broker. One is dead, one has failed, and
// one is running when the host dies.
func fillCustom(t *testing.T, d *embeddeddriver.Driver) {
	t.Helper()
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "orders", Create: true, Lease: time.Minute, Names: customNames})
	for _, id := range []string{"dead", "failed", "stalled"} {
		queuetest.Send(t, q, drivers.Message{ID: id, Job: "job", Payload: make([]byte, q.Info().MaxPayload),
			Headers: drivers.Header{"X": {strings.Repeat("x", 16<<10-512)}}})
	}
	for _, m := range queuetest.Take(t, q, 3) {
		s := drivers.Settlement{Delivery: m, Verdict: drivers.Requeue, Carry: m.Carry}
		s.Carry.Failures, s.Carry.State = 3, make([]byte, 4<<10)
		switch m.ID {
		case "dead":
			s.Verdict, s.Death = drivers.Dead, &drivers.Death{Reason: "test"}
		case "stalled":
			q.(drivers.StartRecorder).RecordStart(m)
			continue
		}
		queuetest.Settle(t, q, s)
	}
	d.Abandon()
}

// checkCustom checks what fillCustom has made, in a cluster.
func checkCustom(t *testing.T, d *embeddeddriver.Driver) {
	t.Helper()
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "orders", Create: true, Names: customNames})
	const minimum = 9<<20 - 16<<10 // of the payloads
	for _, m := range queuetest.Take(t, q, 2) {
		failed, stalled := 3, 0
		if m.ID == "stalled" {
			failed, stalled = 0, 1
		}
		if m.Carry.Failures != failed || m.Carry.Stalls != stalled || len(m.Payload) < minimum {
			t.Errorf("%s: %d bytes, %+v", m.ID, len(m.Payload), m.Carry.Tally)
		}
		queuetest.SettleAll(t, q, drivers.Ack, m)
	}
	dead, err := q.(drivers.DeadLetters).ListDead(t.Context(), "", 10)
	if err != nil || len(dead) != 1 || len(dead[0].Payload) < minimum {
		t.Errorf("%d dead letters, %v", len(dead), err)
	}
}

// BenchmarkCluster compares a single host with three hosts that are one broker, all on this machine: sending messages
// of 256 bytes in groups of 512, then receiving and acknowledging them.
func BenchmarkCluster(b *testing.B) {
	single := embeddeddriver.Options{Dir: filepath.Join(b.TempDir(), "broker")}
	always := single
	always.Dir, always.SyncAlways = filepath.Join(b.TempDir(), "broker"), true
	for name, hosts := range map[string][]embeddeddriver.Options{"single": {single}, "single-always": {always}, "three": trio(b)} {
		b.Run(name, func(b *testing.B) {
			q := queuetest.Open(b, together(b, hosts...)[0], drivers.QueueOptions{Name: "q", Create: true})
			b.ResetTimer()
			began := time.Now()
			for sent := 0; sent < b.N; sent += 512 {
				ms := make([]drivers.Message, min(512, b.N-sent))
				for i := range ms {
					ms[i].Payload = make([]byte, 256)
				}
				queuetest.Send(b, q, ms...)
			}
			b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), "sent/s")
			began = time.Now()
			queuetest.Drain(b, q, b.N, 256, 2)
			b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), "done/s")
		})
	}
}
