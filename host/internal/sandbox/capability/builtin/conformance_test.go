package builtin_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const secret = "marker-secret"

// example is how a script uses a capability, with the handler's secret in s. A capability without an example is called by
// the name of its first Op.
type example struct {
	use   string
	grant func(*engine.Config, *outside)
	hangs bool // its outside can
	more  int  // calls after the first
}

var examples = map[string]example{
	"http": {hangs: true, use: `await (await fetch("https://shop.example/" + s, { method: "POST", body: s })).text()`,
		grant: func(c *engine.Config, o *outside) { c.HTTP, c.HTTPCalls = o, 1<<30 }},
	"kv": {hangs: true, use: `guesthand.kv.put(s, s)`, grant: func(_ *engine.Config, o *outside) { o.bucket = true }},
	"send": {use: `guesthand.send({ queue: "q", job: "j", payload: s })`,
		grant: func(c *engine.Config, _ *outside) { c.Send, c.Sends, c.SendBytes = []string{"q"}, 1<<30, 1<<30 }},
	"sql": {use: `/=\d+=/.exec(new TextDecoder().decode(guesthand.call("sql_send", { target: "/1",
			body: "Q\0\0\0\x69" + ("SELECT concat('=', (random() * 1e9)::int, '='), '" + s + "'").padEnd(100) + "\0" })))[0]`,
		grant: func(c *engine.Config, o *outside) {
			o.database = drivers.Settings{"database": "main", "answer": "1MiB"}
			c.Grants = map[string]drivers.Settings{"sql": o.database}
		}},
	"tcp": {more: 1, use: `guesthand.call("tcp_connect", { target: guesthand.config("SERVER") + "/1" }),
			guesthand.call(m.text === "always" ? "tcp_read" : "tcp_write",
				{ target: guesthand.config("SERVER") + "/1", body: s + " " + s })`,
		grant: func(c *engine.Config, _ *outside) {
			c.Grants = map[string]drivers.Settings{
				"tcp": {"allow": []string{c.Values["SERVER"]}, "allow_private": []string{"127.0.0.1"}}}
		}},
	"dns": {hangs: true, use: `new TextDecoder().decode(guesthand.call("dns_lookup", { target: s }))`,
		grant: func(c *engine.Config, o *outside) { c.HTTP = o }},
	"signal": {use: `guesthand.awaitSignal(s, 1000)`, grant: func(_ *engine.Config, o *outside) { o.durable = true }},
}

func exampleOf(k *capability.Kind) example {
	if e, ok := examples[k.Name]; ok {
		return e
	}
	return example{
		use:   fmt.Sprintf(`new TextDecoder().decode(guesthand.call(%q, { target: s, body: s }))`, k.Ops[0].Name),
		grant: func(c *engine.Config, _ *outside) { c.Grants = map[string]drivers.Settings{k.Key: {}} },
	}
}

// reverse is as small as a capability can be. It takes the way that every new one takes.
var reverse = &capability.Kind{
	Name: "reverse", Key: "reverse", Ops: []*capability.Op{{Name: "reverse", Effect: capability.Writes, Concurrent: true}},
	Settings: []drivers.Setting{{Name: "most", Form: drivers.Integer, Most: 100, Default: 10}},
	Begin: func(_ *capability.Kind, _ capability.Run, grant any) capability.Session {
		return reverser{grant != nil}
	},
}

type reverser struct{ granted bool }

func (r reverser) Admit(*capability.Exchange) error {
	if !r.granted {
		return fmt.Errorf("%w: the handler has no reverse", capability.ErrNotGranted)
	}
	return nil
}

func (reverser) Do(_ context.Context, x *capability.Exchange) (capability.Answer, error) {
	b := bytes.Clone(x.Body)
	slices.Reverse(b)
	return capability.Answer{Body: b}, nil
}

func (reverser) Answered(*capability.Exchange) {}

// outside is all that lies beyond a run: servers, the bucket and the journal.
type outside struct {
	drivers.Bucket
	bucket, durable, hang bool
	database              drivers.Settings // the grant
	made                  atomic.Int64
	past, steps           []engine.Step
}

func (o *outside) wait(ctx context.Context) error {
	if o.hang {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (o *outside) Do(ctx context.Context, _ egress.Request) (*egress.Response, error) {
	return &egress.Response{Status: 200, Body: fmt.Append(nil, time.Now().UnixNano())}, o.wait(ctx)
}

func (*outside) Allows(egress.Target) bool { return true }

func (o *outside) LookupOf(string) func(context.Context) ([]netip.Addr, error) {
	return func(ctx context.Context) ([]netip.Addr, error) {
		return []netip.Addr{netip.IPv6Loopback()}, o.wait(ctx)
	}
}

func (o *outside) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if err := o.wait(ctx); err != nil {
		return err
	}
	return o.Bucket.Put(ctx, key, value, ttl)
}

func (o *outside) Called(string, *engine.OutsideCall, time.Time, error) { o.made.Add(1) }
func (o *outside) Past() []engine.Step                                  { return o.past }
func (o *outside) Add(s engine.Step, _ bool)                            { o.steps = append(o.steps, s) }
func (o *outside) Sync(context.Context) error                           { return nil }

func (o *outside) Signal(context.Context, string) ([]byte, error) {
	return fmt.Append(nil, time.Now().UnixNano()), nil
}

func newBucket(t *testing.T) drivers.Bucket {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func newDatabase(t *testing.T) capability.Resource {
	r, err := sql.Kind.Resources.Open("main", drivers.Settings{"url": pgtest.Shared(t).URL, "pool": 1, "inbox": "guesthand"}, slog.New(slog.DiscardHandler))
	if err == nil {
		t.Cleanup(r.Close)
		_, err = r.Migrate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// subject is a started script that uses one capability.
type subject struct {
	*outside
	t        *testing.T
	m        *engine.Module
	resource capability.Resource // may be nil
}

// start starts a script. Its payload says whether it uses the capability "once", "always", or once before a "sleep".
func start(t *testing.T, e *engine.Engine, x example, granted bool, timeout time.Duration) subject {
	s := subject{outside: &outside{Bucket: newBucket(t)}, t: t}
	cfg := engine.Config{Job: "j", Timeout: timeout, Origin: engine.NewOrigin(), Secrets: map[string]string{"S": secret}}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { silent.Close() })
	cfg.Values = map[string]string{"SERVER": silent.Addr().String()}
	if granted {
		x.grant(&cfg, s.outside)
	}
	if s.database != nil {
		s.resource = newDatabase(t)
	}
	s.m, err = e.Load(t.Context(), guest.JavaScript("handler.js", []byte(`export default async function (m) {
		const s = guesthand.secret("S");
		let got;
		do got = `+x.use+`; while (m.text === "always");
		if (m.text === "sleep") await new Promise((wake) => setTimeout(wake, 3600e3));
		return String(got);
	}`)), cfg)
	if err == nil {
		err = s.m.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// run runs a message. If it is durable, it goes on from the steps of the earlier runs, as a store would return them.
func (s subject) run(in engine.Input) engine.Result {
	in.Logger, in.Observer = slog.New(slog.DiscardHandler), s.outside
	if s.bucket && in.Replay == nil {
		in.Bucket = s.outside
	}
	if s.durable && in.Replay == nil {
		run := &engine.RunStart{At: time.Now().UnixNano(), Deadline: time.Now().Add(time.Minute).UnixNano()}
		if s.past == nil {
			run.Seed = make([]byte, 32)
		}
		steps := append(slices.Concat(s.past, s.steps), engine.Step{Run: run})
		s.past, s.steps, in.Journal = stored(s.t, steps), nil, s.outside
	}
	if s.resource != nil && in.Replay == nil {
		in.Seat = s.resource.AwaitSeat(s.t.Context())
		defer in.Seat.Leave()
		if _, err := in.Seat.Enter(s.t.Context(), capability.Visit{Grant: s.database, Timeout: time.Minute, Durable: s.durable, Key: []byte("m")}); err != nil {
			s.t.Fatal(err)
		}
	}
	return s.m.Run(&engine.Call{Input: in})
}

func stored[T any](t *testing.T, v T) (read T) {
	b, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(b, &read)
	}
	if err != nil {
		t.Fatal(err)
	}
	return read
}

func (s subject) succeed(in engine.Input) engine.Result {
	s.t.Helper()
	r := s.run(in)
	if r.End.Word() != abi.Success.String() {
		s.t.Fatalf("the run ended with %+v", r.End)
	}
	return r
}

// TestConformance has what every capability must do.
func TestConformance(t *testing.T) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	once, sleep := engine.Input{Payload: []byte("once")}, engine.Input{Payload: []byte("sleep")}
	for _, k := range builtin.All {
		x := exampleOf(k)
		answers := k.Ops[0].Effect != capability.Deferred
		t.Run(k.Name+"/refusal", func(t *testing.T) {
			r := start(t, e, x, false, time.Minute).run(once)
			text := r.End.Text
			if _, why, _ := strings.Cut(text, "not granted"); !strings.Contains(why, " (") || !strings.Contains(why, k.Key) {
				t.Errorf("the error %q does not say that the key %s is missing", text, k.Key)
			}
		})
		successRules(t, e, k)
		t.Run(k.Name+"/deadline", func(t *testing.T) {
			s := start(t, e, x, true, 100*time.Millisecond)
			s.hang = x.hangs
			if r := s.run(engine.Input{Payload: []byte("always")}); r.End.Cause != abi.Timeout {
				t.Errorf("the run ended with %+v", r.End)
			}
		})
		t.Run(k.Name+"/replay", func(t *testing.T) {
			s, in, again := start(t, e, x, true, time.Minute), once, new(engine.Record)
			in.Record = new(engine.Record)
			s.succeed(in)
			record, made := stored(t, in.Record), s.made.Load()
			in = record.Input()
			in.Record = again
			s.succeed(in)
			if changes := records.Compare(record, again); len(changes) > 0 || s.made.Load() != made {
				t.Errorf("the replay made %d calls, and differs in %v", s.made.Load()-made, changes)
			}
			if answers != (int(made) == 1+x.more) || len(record.Calls)+len(record.Sends) != 1+x.more {
				t.Errorf("%d calls were made, and the record has %v and %v", made, record.Calls, record.Sends)
			}
		})
		t.Run(k.Name+"/resume", func(t *testing.T) {
			s, in := start(t, e, x, true, time.Minute), sleep
			s.durable = true
			if k.NotDurable != "" {
				if r := s.run(in); !strings.Contains(r.End.Text, k.NotDurable) || s.made.Load() > 0 {
					t.Errorf("the run made %d calls, and ended with %+v", s.made.Load(), r.End)
				}
				return
			}
			if r := s.run(in); !r.Asleep {
				t.Fatalf("the run ended with %+v", r.End)
			}
			steps, made := s.steps, s.made.Load()
			r := s.succeed(in)
			if s.made.Load() != made || !answers && len(r.Sends) != 1 {
				t.Errorf("the next run made %d calls, and sends %v", s.made.Load()-made, r.Sends)
			}
			if i := slices.IndexFunc(steps, func(s engine.Step) bool { return s.Answer != nil }); answers &&
				(i < 0 || len(steps[i].Answer.Body) > 0 && !bytes.Contains(steps[i].Answer.Body, r.Output)) {
				t.Errorf("the result %q is not the answer in the journal", r.Output)
			}
		})
		t.Run(k.Name+"/redaction", func(t *testing.T) {
			s, in := start(t, e, x, true, time.Minute), once
			s.durable, in.Record = k.NotDurable == "", new(engine.Record)
			s.succeed(in)
			shown := records.Transcribe(*in.Record, config.Handler{Secrets: config.Secrets{"S": secret}})
			texts := fmt.Sprint(shown)
			for _, step := range s.steps {
				if step.Call != nil {
					texts += step.Call.Target
				}
			}
			listed := answers && !k.Ops[0].Incidental
			if strings.Contains(texts, secret) || (listed && strings.Count(texts, "[secret.S]") < 2) {
				t.Errorf("the page and the journal have %s", texts)
			}
		})
	}
}

// A capability's key is read as it describes it.
func TestKeyOfACapability(t *testing.T) {
	c := config.Defaults()
	c.TrustSidecars = true
	for text, want := range map[string]string{
		"reverse = true":           "map[most:10]",
		"reverse = { most = 3 }":   "map[most:3]",
		"reverse = false":          "map[]",
		"reverse = { mots = 3 }":   "did you mean",
		"reverse = { most = 101 }": "100",
	} {
		s, err := config.ParseSidecar("j.toml", []byte(text), true)
		var h config.Handler
		if err == nil {
			h, err = c.Handler("j", s)
		}
		if got := fmt.Sprint(h.Grants["reverse"], err); !strings.Contains(got, want) || strings.HasPrefix(want, "map") != (err == nil) {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
	if _, err := config.ParseSidecar("j.toml", []byte("reverse = true"), false); err == nil {
		t.Error("a sidecar that is not trusted has granted itself a capability")
	}
}
