package engine

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Messages get the warm image only while its preconditions hold. Here the warm image is one whose counter is further on.
func TestPreconditionsChooseTheImage(t *testing.T) {
	var log bytes.Buffer
	e, err := New(Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	wasm, err := os.ReadFile("testdata/counter.wasm")
	if err != nil {
		t.Fatal(err)
	}
	m, err := e.Load(t.Context(), wasm, Config{})
	if err == nil {
		err = m.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	cold := replayer{m: m, snap: m.images.current()}
	if err := cold.open(); err != nil {
		t.Fatal(err)
	}
	cold.inst.guest.WriteByte(0, '5')
	warm, err := takeSnapshot(cold.inst, cold.snap.start, cold.snap.taken)
	cold.close()
	if err != nil {
		t.Fatal(err)
	}
	var answer error
	checks := 0
	m.report.updateInfo(func(info *ModuleInfo) { info.Warm = new(WarmInfo) })
	m.images.addWarm(warm, []capability.Premise{func(Seat) error {
		checks++
		return answer
	}})

	seat := struct{ Seat }{}
	step := func(what string, in Input, output, refused string, wantChecks int) {
		t.Helper()
		got := string(m.Run(&Call{Input: in}).Output)
		if gotRefused := m.Info().Warm.Refused; got != output || gotRefused != refused || checks != wantChecks {
			t.Errorf("%s: the output is %s, refused %q, after %d checks; want %s, %q and %d",
				what, got, gotRefused, checks, output, refused, wantChecks)
		}
	}
	failing := Input{Seat: seat, Payload: []byte("r")}
	step("without a seat", Input{}, "1", "", 0)
	step("once confirmed", Input{Seat: seat}, "6", "", 1)
	answer = errors.New("the schema has changed")
	step("before the checks are due", failing, "6", "", 1)
	step("after a failed run", failing, "1", answer.Error(), 2)
	step("after another", failing, "1", answer.Error(), 3)
	if got := strings.Count(log.String(), "no warm image"); got != 1 {
		t.Errorf("the log has %d warnings, want 1: %s", got, &log)
	}
	answer = nil
	step("when they hold again", Input{Seat: seat}, "6", "", 4)
	m.images.afterRun(&abi.End{Outcome: abi.Outcome{Kind: abi.Delay}})
	step("after a delay", Input{Seat: seat}, "6", "", 4)
}

func TestWhyInstancesStart(t *testing.T) {
	r := newReporter(slog.New(slog.DiscardHandler), "job", ModuleInfo{})
	want := func(sharesMemory bool, want string) {
		t.Helper()
		if got := r.whyInstancesStart(sharesMemory); got != want {
			t.Errorf("whyInstancesStart(%t) = %q, want %q", sharesMemory, got, want)
		}
	}
	want(false, "its image cannot be used (the log says why)")
	r.updateInfo(func(info *ModuleInfo) { info.NoImage = "it reads the clock" })
	want(false, "it has no image (it reads the clock)")
	want(true, "its instances are replaced (the log and the failed runs say why, unless recycle is low)")
	r.instanceReplaced("a timer")
	want(true, "its instances are replaced (a timer)")
	r.workerLost("a trap")
	want(true, "its instances are replaced (a trap)")
}

func TestLambdaVariables(t *testing.T) {
	given := Config{Job: "resize", Values: map[string]string{"AWS_DEFAULT_REGION": "eu-west-1", "LAMBDA_TASK_ROOT": "/app"},
		Secrets: map[string]string{"_HANDLER": "hidden"}}
	if got := withLambdaVariables(given, nil).Values; !maps.Equal(got, given.Values) {
		t.Errorf("without the section, the values are %v, want %v", got, given.Values)
	}
	want := map[string]string{
		"AWS_LAMBDA_FUNCTION_NAME": "resize", "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST", "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "128",
		"AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand", "AWS_LAMBDA_LOG_GROUP_NAME": "/aws/lambda/resize", "AWS_LAMBDA_LOG_STREAM_NAME": "resize",
		"AWS_EXECUTION_ENV": "AWS_Lambda_guesthand", "LAMBDA_TASK_ROOT": "/app", "LAMBDA_RUNTIME_DIR": "/",
		"AWS_REGION": "eu-west-1", "AWS_DEFAULT_REGION": "eu-west-1", "_X_AMZN_TRACE_ID": untraced,
	}
	if got := withLambdaVariables(given, map[string][]byte{lambdaSection: nil}).Values; !maps.Equal(got, want) {
		t.Errorf("with the section, the values are %v, want %v", got, want)
	}
}

func TestWhichInterruptionsAreStarved(t *testing.T) {
	seat := struct{ Seat }{}
	for _, tc := range []struct {
		name      string
		instances Instances
		seat      Seat
		cause     abi.Cause
		why       interruption
		want      bool
	}{
		{"a shortage", Fresh, nil, abi.Interrupted, byShortage, true},
		{"a stop", Worker, seat, abi.Interrupted, byStop, false},
		{"a capability, with a seat", Fresh, seat, abi.Interrupted, byCapability, true},
		{"a capability, in a worker instance", Worker, nil, abi.Interrupted, byCapability, true},
		{"a capability, without a seat, as in a replay", Fresh, nil, abi.Interrupted, byCapability, false},
		{"a timeout", Worker, seat, abi.Timeout, byCapability, false},
	} {
		c := &Call{Input: Input{Seat: tc.seat}, run: run{m: &Module{kind: kindNamed(tc.instances)}}}
		e := ending{c: c, endState: endState{interruption: tc.why}}
		if got := e.starved(&abi.End{Cause: tc.cause}); got != tc.want {
			t.Errorf("after %s, starved() = %t, want %t", tc.name, got, tc.want)
		}
	}
}
