package brokerwatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

type cluster struct {
	drivers.Driver
	absent []string
	spare  int
}

func (c cluster) Absent() ([]string, int) { return c.absent, c.spare }

func TestAbsentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m members
		for _, step := range []struct {
			what  string
			is    cluster
			lasts time.Duration
			want  []problems.Severity
		}{
			{"a restart", cluster{absent: []string{"b"}}, 20 * time.Second, nil},
			{"the restart of the next host", cluster{absent: []string{"c"}}, 20 * time.Second, nil},
			{"a lost host", cluster{absent: []string{"c"}}, 10 * time.Second, []problems.Severity{problems.Page}},
			{"a complete cluster", cluster{spare: 1}, time.Minute, nil},
			{"one lost host of five", cluster{absent: []string{"c"}, spare: 1}, 30 * time.Second, []problems.Severity{problems.Ticket}},
			{"a second one", cluster{absent: []string{"c", "d"}}, 5 * time.Second, []problems.Severity{problems.Page}},
		} {
			h := &feature.Host{Broker: func(context.Context, string) (drivers.Driver, error) { return step.is, nil }}
			checktest.OK(t, "look()", m.look(t.Context(), h, "b"))
			time.Sleep(step.lasts)
			var got []problems.Severity
			for _, p := range m.problems("b") {
				got = append(got, p.Severity)
			}
			checktest.Equal(t, step.what, got, step.want)
		}
	})
}
