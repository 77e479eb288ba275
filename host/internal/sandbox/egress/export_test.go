package egress

import "time"

// SetDialPatience changes dialPatience until restore is called.
func SetDialPatience(d time.Duration) (restore func()) {
	before := dialPatience
	dialPatience = d
	return func() { dialPatience = before }
}

// Pools returns the number of the client's pools.
func (c *Client) Pools() int {
	c.pools.mu.Lock()
	defer c.pools.mu.Unlock()
	return len(c.pools.byRoute)
}
