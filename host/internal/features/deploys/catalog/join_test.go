package catalog_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

func TestJoinAddsTheJobsThatAStoreLacks(t *testing.T) {
	neighbour := "job" // another job in the shard of "job"
	for i := 0; neighbour == "job" || record.Key(neighbour)[:2] != record.Key("job")[:2]; i++ {
		neighbour = fmt.Sprint("job", i)
	}
	from, to := &shippingtest.Bucket{}, &shippingtest.Bucket{}
	single, cluster := join(t, from, key), join(t, to, key)
	for _, job := range []string{"job", neighbour, "other"} {
		single.deploy(job, 1)
	}
	cluster.deploy("job", 2)
	checktest.OK(t, "Join()", catalog.Join(t.Context(), from, to))
	cluster.poll(false)
	for job, want := range map[string]int{"job": 2, neighbour: 1, "other": 1} {
		cluster.serves("after the import", job, want)
	}
	for text, want := range map[string]string{`{"format":99}`: "has format 99", "{": "unexpected end"} {
		from.Restore(map[string][]byte{"records.00": []byte(text)})
		if err := catalog.Join(t.Context(), from, to); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Join() of %s = %v, want an error with %q", text, err, want)
		}
	}
}
