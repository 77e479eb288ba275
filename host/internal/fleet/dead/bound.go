package dead

import "github.com/guesthand/guesthand/host/internal/config"

// SpareLetters is how many letters more than dead.max a broker takes. They absorb a burst until the hosts have made room.
const SpareLetters = 8192

// BrokerBound returns the most dead letters that the broker of a queue is to keep, or 0 for any number.
func BrokerBound(c *config.Config, q config.Queue) int {
	// Brokers without values cannot browse their letters either. A volatile broker has a bound of its own.
	if kind := c.Brokers[q.Broker].Kind; len(c.Plans) == 0 || q.DeadMax == 0 || !kind.Values || kind.Volatile {
		return q.DeadMax
	}
	return q.DeadMax + SpareLetters
}
