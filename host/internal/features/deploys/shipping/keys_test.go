package shipping_test

import (
	"reflect"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

const firstKey, secondKey = "the first key", "the second key"

func (f *fleet) rekey() catalog.Census {
	return checktest.Must(shipping.Rekey(f.t.Context(), &f.board, seal.Keys{seal.Key(secondKey), seal.Key(firstKey)}))(f.t)
}

func TestTwoRoundsWithMixedHosts(t *testing.T) {
	f := planning(t)
	f.key, f.oldKey = firstKey, secondKey
	a := f.join("")
	f.key, f.oldKey = secondKey, firstKey
	b := f.join("")
	b.deployInPlan('A', shipping.Upload{Secrets: config.Secrets{"B": "by b"}})
	checktest.Must(a.ChangeSecrets(t.Context(), "job", shipping.SecretChange{Set: config.Secrets{"A": "by a"}}))(t)
	checktest.Must(a.try('B', shipping.Upload{Canary: &record.Rules{Percent: 10}, Secrets: config.Secrets{"C": "tried"}}))(t)
	checktest.Equal(t, "the hosts", a.settled()+"; "+b.settled(), "ready, ready; ready, ready")
	a.Usage.GiveBack("job", runcounts.Modules{a.versions().Versions[1].Digest: {Runs: 7}})
	a.stop()

	checktest.Equal(t, "Rekey()", f.rekey(), catalog.Census{Jobs: []string{"job"}, OldRecords: 1, OldSecrets: 3})
	checktest.Equal(t, "Rekey() again", f.rekey(), catalog.Census{Jobs: []string{"job"}})
	b.stop()
	f.oldKey = ""
	late := f.join("")
	late.await('A')
	late.settled()
	checktest.Equal(t, "the secrets of the canary", late.CanarySecrets("job"), map[string]string{"A": "by a", "B": "by b", "C": "tried"})
	checktest.Equal(t, "the runs", late.versions().Versions[1].Runs, 7)
	checktest.Equal(t, "LacksKey()", late.LacksKey(), false)

	f.key = firstKey
	before := f.board.Snapshot()
	stale := a.restart("")
	checktest.Equal(t, "Withheld() and LacksKey() of a host with the first key", stale.Withheld("job") && stale.LacksKey(), true)
	key := "records." + record.Key("job")[:2]
	checktest.Equal(t, "whether it has left the record alone", reflect.DeepEqual(f.board.Snapshot()[key], before[key]), true)
}

func TestBackupFromBeforeTheChangeOfTheKey(t *testing.T) {
	f := sharing(t)
	f.key = firstKey
	a := f.join("")
	a.deploy('A')
	backup := f.board.Snapshot()
	a.stop()
	f.rekey()
	f.key = secondKey
	b := f.join("")
	b.await('A')
	f.board.Restore(backup)
	hosttest.Eventually(t, patience, "the repair", func() bool {
		b.Audit(t.Context())
		return checktest.Must(catalog.Count(t.Context(), &f.board, seal.Keys{seal.Key(secondKey)}))(t).Foreign == 0
	})
}

func TestWrongKeyDoesNotLockOutTheOthers(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.deploy('A')
	b.await('A')
	f.key = "a misspelt key"
	checktest.Equal(t, "LacksKey() with the old disk", b.restart("").LacksKey(), true)
	checktest.Equal(t, "Withheld() with an empty disk", f.join("").Withheld("job"), true)
	f.key = ""
	checktest.Equal(t, "Withheld() with the right key", f.join("").Withheld("job"), false)
}
