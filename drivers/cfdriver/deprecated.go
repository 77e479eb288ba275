package cfdriver

import (
	"errors"
	"fmt"
	"net/url"
)

// DefaultURL is the address of Cloudflare's API.
//
// Deprecated: Leave Options.URL empty to get the default.
const DefaultURL = defaultURL

// Keys of QueueOptions.Names.
//
// Deprecated: Kind.Names lists the keys.
const (
	NameQueue     = "queue"
	NameDeadQueue = "dead_queue"
)

// Validate reports options that cannot work.
//
// Deprecated: The host checks a broker's settings against Kind when it reads the configuration.
func (o Options) Validate() error {
	if err := checkAccount(o.Account); err != nil {
		return fmt.Errorf("account %q %w", o.Account, err)
	}
	if o.Token == "" {
		return errors.New("token is empty; it must be an API token that can read and write Queues")
	}
	u, err := url.Parse(o.withDefaults().URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("url must be the base of the API, such as %s", defaultURL)
	}
	if min(o.MaxDelay, o.CallTimeout, o.FirstPoll) < 0 || o.LastPoll != 0 && o.LastPoll < o.FirstPoll {
		return errors.New("none of MaxDelay, CallTimeout and FirstPoll may be negative, and LastPoll must not be below FirstPoll")
	}
	return nil
}
