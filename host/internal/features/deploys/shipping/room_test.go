package shipping_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

func TestCustomersCannotFillAValueOfTheStore(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	f := planning(t)
	a := f.join("")
	shard := record.Key("job")[:2]
	tried := 0
	neighbour := func() (job string) {
		for job == "" || record.Key(job)[:2] != shard {
			tried++
			job = fmt.Sprint("job-", tried)
		}
		return job
	}
	module := lettered(t, 'A')
	large := config.Secrets{"A": strings.Repeat("a", shipping.MaxSecretBytes-1)}
	deploy := func(customer string) error {
		return errorOf(a.Deploy(t.Context(), shipping.Upload{Job: neighbour(), Module: bytes.NewReader(module), Plan: "basic",
			Customer: customer, Secrets: large, Label: strings.Repeat("<", shipping.MaxLabel)}))
	}
	fill := func(customerOf func(int) string) (err error) {
		for i := 0; err == nil && i < 100; i++ {
			err = deploy(customerOf(i))
		}
		return err
	}
	for _, letter := range []byte("ABCDE") {
		a.deployInPlan(letter, shipping.Upload{Secrets: config.Secrets{"KEY": "first"}})
	}
	checktest.Equal(t, "the versions while there is room", len(a.versions().Versions), 5)

	wantError(t, "the deploys of one customer", fill(func(int) string { return "greedy" }), shipping.ErrRefused, "greedy has used its share")
	checktest.OK(t, "a deploy of another customer", deploy("modest"))
	wantError(t, "the deploys of many customers", fill(func(i int) string { return fmt.Sprint("c", i) }), shipping.ErrRefused, "is full")
	if size := len(f.board.Snapshot()["records."+shard]); size < 700<<10 || size > 896<<10 {
		t.Errorf("the full value has %d bytes, want 700 to 896 KiB", size)
	}

	a.deployInPlan('F', shipping.Upload{})
	checktest.Equal(t, "the versions in a full value", len(a.versions().Versions), 3)
	a.rollBack("")
	checktest.Must(a.ChangeSecrets(t.Context(), "job", shipping.SecretChange{Set: config.Secrets{"KEY": "other"}}))(t)
	checktest.Must(a.Deploy(t.Context(), shipping.Upload{Job: neighbour(), Module: bytes.NewReader(module)}))(t)
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
}
