package standin

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func membersOf(t *testing.T, list string) ([]cohort.Member, error) {
	var listed []Member
	if err := json.Unmarshal([]byte(list), &listed); err != nil {
		t.Fatal(err)
	}
	return Members(listed)
}

func TestWhatOnlyAHostHas(t *testing.T) {
	members, err := membersOf(t, `[{"result": {"n": 1}}, {"number": 7, "state": "dead", "error": "no row"}]`)
	in := engine.Input{Headers: drivers.Header{}}
	if err != nil || Close(&in, members) != nil {
		t.Fatal(err)
	}
	if ended, _ := in.Headers.Get(abi.HeaderCohortEnd); ended != string(in.Payload) || !strings.Contains(ended, `"total":2,"waiting":0,"succeeded":1,"dead":1`) {
		t.Errorf("the closing message is %s with %s", in.Payload, ended)
	}
	closing := Host{Headers: in.Headers, Members: members, Listed: New("the test", map[string][]Call{"send": nil})}
	listed := New("the test", map[string][]Call{"send": {{Binary: []byte("own page")}}, "signal": {{Binary: []byte("own signal")}}})
	for _, tc := range []struct {
		host               Host
		kind, target, want string
	}{
		{closing, "send", madeUpCohort + " 0", `{"items":[{"number":0,"state":"succeeded","result":"{\"n\": 1}"},{"number":7,`},
		{closing, "send", madeUpCohort + " 1", `{"items":[{"number":7,"state":"dead","error":"no row"}]}`},
		{closing, "send", madeUpCohort + " 0 waiting", `{"items":[]}`},
		{closing, "send", madeUpCohort + " 0 gone", "malformed: "},
		{closing, "send", "another 0", "not granted: "},
		{Host{Headers: in.Headers}, "send", madeUpCohort + " 0", `under "members"`},
		{Host{Listed: listed}, "send", "any 0", "own page"},
		{Host{Listed: listed}, "signal", "go", "own signal"},
		{Host{Durable: true, Signals: map[string]string{"go": "yes"}}, "signal", "go", "yes"},
		{Host{Durable: true}, "signal", "go", "--signal NAME=PAYLOAD"},
	} {
		a, err := tc.host.Answer(tc.kind, &engine.OutsideCall{Target: tc.target})
		if got := fmt.Sprint(string(a.Body), err); !tc.host.Has(tc.kind) || !strings.Contains(got, tc.want) {
			t.Errorf("%s %s: got %s, want %s", tc.kind, tc.target, got, tc.want)
		}
	}
	if (Host{}).Has("signal") || (Host{}).Has("http") {
		t.Error("it stands in for what a local run has itself, or must be refused")
	}
}

func TestCloseKeepsWhatASampleSays(t *testing.T) {
	for _, header := range []string{abi.HeaderCohortEnd, abi.HeaderCohort} {
		in := engine.Input{Headers: drivers.Header{header: {"own"}}}
		if err := Close(&in, nil); err != nil || len(in.Headers) != 1 || in.Headers[header][0] != "own" || in.Payload != nil {
			t.Errorf("%s: %+v, %v", header, in, err)
		}
	}
	in := engine.Input{Headers: drivers.Header{}, Payload: []byte("own")}
	if err := Close(&in, nil); err != nil || string(in.Payload) != "own" {
		t.Errorf("%+v, %v", in, err)
	}
}

func TestWrongMembers(t *testing.T) {
	for list, want := range map[string]string{`[{"state": "done"}]`: "succeeded", `[{"result": "a", "result_base64": "YQ=="}]`: "one of them",
		`[{"number": 1}, {}]`: "number 1 is out of order", `[{"number": -1}]`: "out of order"} {
		if _, err := membersOf(t, list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", list, err, want)
		}
	}
}
