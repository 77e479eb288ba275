package setup

import (
	"context"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// checkKeys names what the store has that the configured keys cannot read.
func checkKeys(ctx context.Context, c *config.Config, brokers *host.Brokers, jobs map[string]config.Handler) (fs []Finding) {
	o := host.NewOperations(c, brokers, nil)
	defer o.Close()
	wrong, err := feature.Of[keys.Keys](o.Features()).Check(ctx, jobs)
	for _, text := range wrong {
		fs = append(fs, Finding{"config", "store.key", "error", text})
	}
	if err != nil {
		fs = append(fs, Finding{"config", "store.key", "warning", "not checked: " + err.Error()})
	}
	return fs
}

// checkKeysOfHost is checkKeys for a store that only the running host can open. So it checks the keys with which that host runs.
func checkKeysOfHost(ctx context.Context, client *admin.Client) (fs []Finding) {
	ctx, cancel := context.WithTimeout(ctx, hostWait)
	defer cancel()
	all, err := client.Problems(ctx)
	if err != nil {
		return []Finding{{"config", "store.key", "warning", "not checked, because the running host does not list its problems: " + err.Error()}}
	}
	for _, p := range all {
		if p.Kind == problems.WrongKey {
			fs = append(fs, Finding{"config", "store.key", "error", p.Text})
		}
	}
	return fs
}

func hasEmbeddedStore(c *config.Config) bool {
	for queue := range c.Queues {
		if c.Brokers[c.BucketBroker(queue)].Driver == "embedded" {
			return true
		}
	}
	return false
}
