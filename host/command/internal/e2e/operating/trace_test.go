package operating_test

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func named(some []*trace.Span, name string) *trace.Span {
	for _, s := range some {
		if s.Name == name {
			return s
		}
	}
	return &trace.Span{}
}

func attribute(s *trace.Span, key string) string {
	for _, a := range s.Attributes {
		if a.Key == key {
			if v, ok := a.Value.Value.(*common.AnyValue_IntValue); ok {
				return fmt.Sprint(v.IntValue)
			}
			return a.Value.GetStringValue()
		}
	}
	return ""
}

// A trace contains the producer's span, the receipt, the run, the handler's HTTP request, and the settlement.
func TestTrace(t *testing.T) {
	c := sitetest.Collect(t)
	var mu sync.Mutex
	var seen string // the traceparent that the handler's server got
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		seen = r.Header.Get("traceparent")
		w.WriteHeader(http.StatusTeapot)
	}))
	defer server.Close()
	t.Setenv("OTLP_AUTH", "Bearer sesame")
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\nretry = { max_attempts = 1 }\n"+
		"[handlers.ask.http]\nallow = [%q]\nallow_private = [\"127.0.0.0/8\"]\n[admin]\nlisten = \"none\"\n"+
		"[trace]\nendpoint = %q\nsample = 0.0\nheaders = { Authorization = \"env:OTLP_AUTH\" }\n", server.URL, c.URL))
	s.Puppet("puppet")
	hosttest.Install(t, s.Dir+"/plugins", "ask", hosttest.HTTP(t))
	p := s.Start()
	const asked, died = "0af7651916cd43dd8448eb211c80319c", "1af7651916cd43dd8448eb211c80319c"
	const parent = "b7ad6b7169203331"
	id := s.Posted("ask", http.Header{"Traceparent": {"00-" + asked + "-" + parent + "-01"}},
		hosttest.Asking(1, "GET "+server.URL+"/secret?token=hunter2", "", ""))
	s.Posted("puppet", http.Header{"Traceparent": {"00-" + died + "-" + parent + "-01"}}, "12")
	s.Posted("puppet", http.Header{}, "0") // without a traceparent, and with a sample ratio of 0
	hosttest.Eventually(t, sitetest.Patience, "three runs", func() bool { return len(s.Runs()) == 3 })
	p.Stop() // sends the remaining spans

	some := c.Of(asked)
	names := make([]string, len(some))
	for i, sp := range some {
		names[i] = sp.Name
	}
	slices.Sort(names)
	if want := "GET,ack q,process q,receive q,run ask"; strings.Join(names, ",") != want {
		t.Fatalf("spans %q, want %s", names, want)
	}
	process, run, get := named(some, "process q"), named(some, "run ask"), named(some, "GET")
	settle := named(some, "ack q")
	for _, link := range []struct {
		child  *trace.Span
		parent string
	}{{process, parent}, {named(some, "receive q"), hex.EncodeToString(process.SpanId)}, {run, hex.EncodeToString(process.SpanId)},
		{get, hex.EncodeToString(run.SpanId)}, {settle, hex.EncodeToString(process.SpanId)}} {
		if got := hex.EncodeToString(link.child.ParentSpanId); got != link.parent {
			t.Errorf("%s is below %s, want %s", link.child.Name, got, link.parent)
		}
	}
	for key, want := range map[string]string{"messaging.system": "memory", "messaging.destination.name": "q", "messaging.message.id": id,
		"messaging.operation.type": "process", "guesthand.job": "ask", "guesthand.attempt": "1", "guesthand.outcome": "success"} {
		if got := attribute(process, key); got != want {
			t.Errorf("process: %s is %q, want %q", key, got, want)
		}
	}
	if got := attribute(settle, "messaging.operation.type"); got != "settle" {
		t.Errorf("the last span is %s, of type %q", settle.Name, got)
	}
	if got := attribute(get, "http.response.status_code"); got != "418" || get.Status.Code != trace.Status_STATUS_CODE_ERROR {
		t.Errorf("GET: status %s, %v", got, get.Status)
	}
	mu.Lock()
	if want := "00-" + asked + "-" + hex.EncodeToString(run.SpanId) + "-01"; seen != want {
		t.Errorf("the handler's server saw %q, want %q", seen, want)
	}
	mu.Unlock()
	if dead := named(c.Of(died), "process q"); dead.Status.GetCode() != trace.Status_STATUS_CODE_ERROR || dead.Status.Message != "permanent" {
		t.Errorf("a dead letter's span: %v", dead)
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if len(c.All) != 9 {
		t.Errorf("%d spans, want 5 and 4 and none of the third message", len(c.All))
	}
	if !c.Auth["Bearer sesame"] || len(c.Auth) != 1 || c.Asked != "/v1/traces" {
		t.Errorf("it was asked at %s with %v", c.Asked, c.Auth)
	}
	for _, sp := range c.All {
		if strings.Contains(sp.String(), "hunter2") {
			t.Errorf("a span contains a secret: %s", sp)
		}
	}
}

// The trace also contains the handler's access to values and the messages that it sends. The runs of these
// messages belong to the same trace.
func TestTraceOfHostCalls(t *testing.T) {
	t.Parallel()
	c := sitetest.Collect(t)
	s := sitetest.New(t, "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\nretry = {}\n[handlers.a]\nkv = {}\nsend = [\"q\"]\n"+
		"[admin]\nlisten = \"none\"\n"+fmt.Sprintf("[trace]\nendpoint = %q\nsample = 0.0\n", c.URL))
	s.Effects("a")
	p := s.Start()
	const id = "2af7651916cd43dd8448eb211c80319c"
	op := hosttest.Op
	s.Posted("a", http.Header{"Traceparent": {"00-" + id + "-b7ad6b7169203331-01"}},
		op('g', "secret-key", 0, "")+op('c', "secret-key", 0, "secret-value")+op('c', "secret-key", 0, "v")+op('p', "k", 0, "v")+op('d', "k", 0, "")+
			op('s', "q a", 0, op('g', "secret-key", 0, ""))+op('s', "q a", 0, ""))
	hosttest.Eventually(t, sitetest.Patience, "three runs", func() bool { return len(s.Runs()) == 3 })
	p.Stop()
	count := map[string]int{}
	some := c.Of(id)
	for _, sp := range some {
		count[sp.Name]++
		if sp.Status.GetCode() == trace.Status_STATUS_CODE_ERROR {
			t.Errorf("%s is shown as an error: %s", sp.Name, sp.Status.Message)
		}
		if text := sp.String(); strings.Contains(text, "secret-") {
			t.Errorf("a key or a value is shown: %s", text)
		}
	}
	want := map[string]int{"process q": 3, "receive q": 3, "run a": 3, "ack q": 3, "kv_get": 2, "kv_create": 2, "kv_put": 1, "kv_delete": 1, "send q": 1}
	if fmt.Sprint(count) != fmt.Sprint(want) {
		t.Fatalf("spans %v, want %v", count, want)
	}
	var runs []*trace.Span // ordered by their start
	for _, sp := range some {
		if sp.Name == "run a" {
			runs = append(runs, sp)
		}
	}
	for _, name := range []string{"kv_create", "kv_put", "kv_delete", "send q"} {
		if got := named(some, name); string(got.ParentSpanId) != string(runs[0].SpanId) {
			t.Errorf("%s is not below its run", name)
		}
	}
	if n := attribute(named(some, "send q"), "messaging.batch.message_count"); n != "2" {
		t.Errorf("%s messages were sent", n)
	}
	below := 0
	for _, sp := range some {
		if sp.Name == "process q" && string(sp.ParentSpanId) == string(runs[0].SpanId) {
			below++
		}
	}
	if below != 2 {
		t.Errorf("%d follow-up messages go on with the run, want 2", below)
	}
}

// If the collector is away, the host keeps working.
func TestTraceWithoutACollector(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig+"[trace]\nendpoint = \"http://"+drivertest.FreeAddress(t)+"\"\n")
	s.Puppet("puppet")
	p := s.Start()
	s.Must("send", "q", "puppet", "--payload", "0", "--wait")
	p.Stop()
	if p.Count("could not send traces")+p.Count("the last traces could not be sent") == 0 {
		t.Error("the output does not mention it")
	}
}
