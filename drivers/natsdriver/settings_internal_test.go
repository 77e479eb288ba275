package natsdriver

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

func TestRefusedSettings(t *testing.T) {
	type stream = jetstream.StreamConfig
	type cluster = jetstream.ClusterInfo
	moving := &jetstream.SubjectTransformConfig{Destination: "other.{{split(1,-)}}"}
	_, twoLogins := Kind.Check(drivers.Settings{"credentials": "a.creds", "user": "u"})
	for i, tc := range []struct {
		err  error
		want string // a part of the error's text
	}{
		{checkStore(stream{}), "<nil>"},
		{checkStore(stream{Sealed: true}), "is sealed"},
		{checkStore(stream{AllowMsgCounter: true}), "takes only counters"},
		{checkStore(stream{Subjects: []string{"$KV.b.*"}, SubjectTransform: moving}), "stores keys under other subjects"},
		{checkConsumer(jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy}), "explicit acknowledgement is needed"},
		{checkConsumer(jetstream.ConsumerConfig{DeliverSubject: "s"}), "is a push consumer"},
		{checkInbox("_INBOX_a.b"), "<nil>"},
		{checkInbox("_INBOX."), "is not a prefix for inboxes"},
		{checkDomain("hub"), "<nil>"},
		{checkDomain("a.b"), "is not a JetStream domain"},
		{twoLogins, "cannot be used together"},
		{behind(&cluster{Leader: "a"}, 3), "it has 1 of 3 replicas"},
		{behind(&cluster{Leader: "a", Replicas: []*jetstream.PeerInfo{{Name: "b", Active: 1, Lag: followerLag}}}, 2), "<nil>"},
		{behind(&cluster{Leader: "a", Replicas: []*jetstream.PeerInfo{{Name: "b", Active: 1, Lag: followerLag + 1}}}, 2), "node b has not"},
		{decodeAnswer([]byte("{"), nil), "the server's answer cannot be read"},
	} {
		if !strings.Contains(fmt.Sprint(tc.err), tc.want) {
			t.Errorf("check %d = %v, want %q", i, tc.err, tc.want)
		}
	}
}

func TestSubjectsOfOthers(t *testing.T) {
	if got, err := (names{subject: "orders"}).subjectFor("job"); got != "orders" || err != nil {
		t.Errorf("subjectFor() without a wildcard = %q, %v, want orders", got, err)
	}
	if got := (names{subject: "orders"}).jobOf("orders"); got != "" {
		t.Errorf("jobOf() without a wildcard = %q, want no job", got)
	}
	if _, err := (names{subject: "a.*.b"}).subjectFor("job"); !errors.Is(err, drivers.ErrUnsupported) {
		t.Errorf("subjectFor() with a wildcard inside = %v, want ErrUnsupported", err)
	}
	if _, err := (names{subject: "a.>"}).subjectFor(strings.Repeat("j", maxSubject)); err == nil {
		t.Error("subjectFor() with a very long job = nil, want an error")
	}
	if got := keyToken("a+b"); got != "=612b62" {
		t.Errorf("keyToken(a+b) = %q, want =612b62", got)
	}
}

// Deliveries that the tally does not account for are stalls.
func TestStalls(t *testing.T) {
	hi := &history{scope: &scope{}}
	hi.inc.Store(&incarnation{consumer: 7})
	for name, tc := range map[string]struct {
		rec  *record
		want int
	}{
		"no tally":                      {nil, 3},
		"a tally of the last delivery":  {&record{C: 7, N: 3}, 0},
		"a tally of the first delivery": {&record{C: 7, N: 1}, 2},
		"a count that went back":        {&record{C: 7, N: 9}, 0},
		"a tally of another consumer":   {&record{C: 6, N: 3}, 3},
	} {
		if got := hi.stalls(&token{deliveries: 4}, tc.rec); got != tc.want {
			t.Errorf("stalls() at the fourth delivery with %s = %d, want %d", name, got, tc.want)
		}
	}
}
