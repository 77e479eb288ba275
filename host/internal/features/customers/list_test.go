package customers

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var (
	backend = limit{Places: []string{"q/*"}, Plans: []string{"basic"}}
	own     = limit{Places: []string{"q/*"}, Plans: []string{"basic"}, Own: true}
	team    = limit{Places: []string{"q/billing-*"}}
)

func TestWhoMayEndAPause(t *testing.T) {
	limits := map[string]limit{"operator": {}, "backend": backend, "own": own, "team": team}
	may := map[string]string{"operator": "operator backend own team", "backend": "backend own", "own": "own", "team": "team"}
	for who, l := range limits {
		for whose, other := range limits {
			if got, want := l.includes(other), strings.Contains(may[who], whose); got != want {
				t.Errorf("%s may end the pause of %s: %v, want %v", who, whose, got, want)
			}
		}
	}
}

func TestFullListForgetsOnlyOldErasures(t *testing.T) {
	filled := func(age time.Duration, n int) *list {
		l := &list{}
		for i := range n {
			l.Erased = append(l.Erased, mark{Customer: fmt.Sprintf("customer-%031d", i), At: time.Now().Add(-age).UnixMilli(), limit: backend})
		}
		return l
	}
	if err := filled(0, 4000).fit(backend); err != nil {
		t.Errorf("4,000 erasures do not fit: %v", err)
	}
	for _, by := range []limit{own, team} {
		if err := filled(2*minLife, 4000).fit(by); !errors.Is(err, drivers.ErrQuota) {
			t.Errorf("a token with the limit %+v fills more than half of the list: error %v, want ErrQuota", by, err)
		}
	}
	if err := filled(minLife/2, 5000).fit(limit{}); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("a list with too many young erasures gives the error %v, want ErrQuota", err)
	}
	full := filled(2*minLife, 5000)
	err := full.fit(limit{})
	text := checktest.Must(json.Marshal(full))(t)
	hasFirst, hasLast := strings.Contains(string(text), fmt.Sprintf("%031d", 0)), strings.Contains(string(text), "04999")
	if err != nil || len(text) > sharedlist.MaxBytes || hasFirst || !hasLast {
		t.Errorf("a list with too many old erasures has %d bytes, the first: %v, the last: %v, error %v; want only the latest ones",
			len(text), hasFirst, hasLast, err)
	}
}

func TestErasureByAFastClock(t *testing.T) {
	now := time.Now()
	read := list{Erased: []mark{{Customer: "acme", At: now.Add(time.Hour).UnixMilli()}}}
	atStart := new(known).next(read, false).next(read, false).Erased[0]
	whileRunning := new(known).next(list{}, false).next(read, false).Erased[0]
	for _, c := range []struct {
		sent                  time.Duration
		atStart, whileRunning bool
	}{{-time.Minute, false, true}, {30 * time.Minute, true, true}, {2 * time.Hour, false, false}} {
		checktest.Equal(t, fmt.Sprint("whether it reaches a message of ", c.sent),
			[]bool{atStart.reaches(now.Add(c.sent)), whileRunning.reaches(now.Add(c.sent))}, []bool{c.atStart, c.whileRunning})
	}
}
