package embeddeddriver

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A host is current while it keeps up with a stream, and not before it has a copy.
func TestMemberOfStream(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		third jetstream.PeerInfo
		want  string
	}{
		{jetstream.PeerInfo{Name: "c", Current: true}, Current},
		{jetstream.PeerInfo{Name: "c", Lag: 3, Active: time.Millisecond}, Current},
		{jetstream.PeerInfo{Name: "c", Lag: 3, Active: time.Minute}, Behind},
		{jetstream.PeerInfo{Name: "c", Lag: 3}, Behind},
		{jetstream.PeerInfo{Name: "c", Lag: 500, Active: time.Millisecond}, Behind},
		{jetstream.PeerInfo{Name: "the host that c replaces"}, Behind},
	} {
		ms := []Member{{name: "a", State: Current}, {name: "b", State: Current}, {name: "c", State: Current}}
		addStream(ms, &jetstream.StreamInfo{Config: jetstream.StreamConfig{Replicas: 3},
			Cluster: &jetstream.ClusterInfo{Leader: "a", Replicas: []*jetstream.PeerInfo{{Name: "b", Current: true}, &tt.third}}})
		if ms[2].State != tt.want {
			t.Errorf("%+v: %s, want %s", tt.third, ms[2].State, tt.want)
		}
	}
}
