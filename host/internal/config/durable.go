package config

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Durable is a handler's durable key: its runs go on where the last one was cut off.
type Durable struct {
	Keep  time.Duration // how long to keep a message's journal
	Max   int64         // the largest size of a journal, bytes
	Reads []string      // URLs whose requests change nothing, whatever their method
}

// durability reads durable = true or durable = { ... }.
func durability(p **Durable) Setter {
	return func(n Node) {
		n.accepts(booleanShape)
		d := &Durable{Keep: 30 * day, Max: 4 << 20}
		switch v := n.Value.(type) {
		case bool:
			if !v {
				d = nil
			}
		case string:
			n.Fail("%s is a string; write true, or a table with keep, max or reads", n.quote())
		default:
			n.Table(Fields{
				"keep":  DurationFrom(&d.Keep, time.Hour),
				"max":   Size(&d.Max, 64<<10, 1<<30),
				"reads": List(&d.Reads, "https://api.example.com/graphql", Must(func(s string) bool { return s != "" }, "is not a URL")),
			})
		}
		*p = d
	}
}

// checkDurable refuses durable handlers on queues without a place for journals, or without the key for them.
func (c *Config) checkDurable(root Node) {
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		if c.Handlers[job].Durable == nil {
			continue
		}
		for key, text := range notDurable(c.Handlers[job].Grants) {
			root.Key("handlers", job, key).Fail("%s", text)
		}
		for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
			unknownBroker := c.Brokers[c.BucketBroker(name)].Driver == "" // that is already reported
			if q := c.Queues[name]; !q.mayRun(job) || unknownBroker {
				continue
			}
			if text := c.LacksJournals(name); text != "" {
				root.Key("handlers", job, "durable").Fail("%s", text)
				break
			}
		}
	}
}

// notDurable returns a text for each of the keys that a durable handler cannot have.
func notDurable(grants map[string]drivers.Settings) map[string]string {
	texts := map[string]string{}
	for _, k := range builtin.All {
		if k.NotDurable != "" && grants[k.Key] != nil {
			texts[k.Key] = "does not work with durable, because " + k.NotDurable
		}
	}
	return texts
}

// LacksJournals says why the messages of a queue cannot have journals, or returns "".
func (c *Config) LacksJournals(queue string) string {
	b := c.Brokers[c.BucketBroker(queue)]
	switch {
	case b.NeedsStore():
		return lacksValues(queue, b)
	case c.Store.Key == "" && !b.Alone():
		return fmt.Sprintf("needs a key, because other hosts can read what is stored on broker %s; "+
			`write a random text into a file, and add key = "file:PATH" under [store] on all hosts`, b.Name)
	}
	return ""
}

func lacksValues(queue string, b Broker) string {
	return fmt.Sprintf("does not work for messages of queue %s, because broker %s (%s) cannot store values; "+
		"name one that can under [store]", queue, b.Name, b.Driver)
}
