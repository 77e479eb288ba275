package pool_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/managedtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

func TestAskLimits(t *testing.T) {
	s := managedtest.Start(t)
	s.Exec("ALTER ROLE guest CONNECTION LIMIT 15; ALTER DATABASE guesthand CONNECTION LIMIT 20")
	for _, tc := range []struct {
		url, user, want string
		idle            time.Duration
	}{
		{s.URL, managedtest.Role, "max_connections 22, CONNECTION LIMIT of role guest 15, CONNECTION LIMIT of database guesthand 20", 3 * time.Second},
		{s.URL, "", "max_connections 25", 0},
		{s.Pooled(), "", "", 3 * time.Second},
	} {
		l, err := pool.AskLimits(t.Context(), tc.url+"&pool_max_conns=7", tc.user, "")
		var got []string
		for _, limit := range l.Connections {
			got = append(got, fmt.Sprint(limit.Setting, " ", limit.Max))
		}
		if err != nil || strings.Join(got, ", ") != tc.want || l.Timeouts["idle_session_timeout"] != tc.idle || l.DriverPool != 7 {
			t.Errorf("%s as %q has %+v, %v; want %q", tc.url, tc.user, l, err, tc.want)
		}
	}
}
