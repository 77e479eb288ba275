package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// EnvFile is the environment variable that names the configuration file if no flag does.
const EnvFile = "GUESTHAND_CONFIG"

// defaultFile is the configuration file if neither a flag nor EnvFile names one.
const defaultFile = "config.toml"

// ErrNoFile means that no file was named and ./config.toml does not exist.
var ErrNoFile = errors.New("no configuration: ./config.toml does not exist")

// Find returns the name of the configuration file: flag, else $GUESTHAND_CONFIG, else ./config.toml. It returns
// an error if the file does not exist.
func Find(flag string) (file string, err error) {
	source := "-c"
	if file = flag; file == "" {
		file, source = os.Getenv(EnvFile), "$"+EnvFile
	}
	if file == "" {
		if _, err := os.Stat(defaultFile); errors.Is(err, fs.ErrNotExist) {
			return "", ErrNoFile
		}
		return defaultFile, nil
	}
	if _, err := os.Stat(file); err != nil {
		return "", fmt.Errorf("configuration from %s: %w", source, err)
	}
	return file, nil
}

// Load reads a configuration file. For "" it returns Defaults. Mistakes in the file are an *Error.
// Variables come from the environment, else from a DotEnv file in one of envDirs, else from the one beside the file.
func Load(file string, kinds []*drivers.Kind, features []Settings, envDirs ...string) (*Config, error) {
	return load(file, kinds, features, envDirs, nil)
}

func load(file string, kinds []*drivers.Kind, features []Settings, envDirs []string, needed *part) (*Config, error) {
	if file == "" {
		return Defaults(features...), nil
	}
	data, err := readFile(file)
	if err != nil {
		return nil, err
	}
	env := environment{getenv: os.LookupEnv, dirs: append(slices.Clip(envDirs), filepath.Dir(file))}
	c, err := parse(file, data, &env, kinds, features, needed)
	return c, cmp.Or(env.err, err)
}

func readFile(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return data, nil
}

// DataDir returns the data directory of a configuration file and ignores the rest of the file. So a command
// finds a running host even if it lacks the host's secrets or the file has a mistake.
func DataDir(file string) (string, error) {
	text, err := readFile(file)
	if err != nil {
		return "", err
	}
	env := environment{getenv: os.LookupEnv, dirs: []string{filepath.Dir(file)}}
	dir, err := dataDir(file, text, &env)
	if err != nil {
		return "", cmp.Or(env.err, err)
	}
	return dir, nil
}

func dataDir(file string, text []byte, env *environment) (string, error) {
	c := defaults(file, nil)
	r := &reader{file: file, dir: c.Dir, env: env}
	text, err := saved.Lines(text)
	if err != nil && !errors.Is(err, saved.ErrNotUTF8) { // that may be further down
		return "", fmt.Errorf("%s %w", file, err)
	}
	value, written, err := topLevel(text, "data")
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	if written {
		path(&c.Data, "data")(Node{reader: r}.child("data", value))
	}
	return c.Data, r.result()
}

// Parse reads a configuration from data. file is its name in issues. Relative paths start in the file's
// directory. kinds are the known drivers; error texts suggest the first one. The error is an *Error with all
// mistakes.
func Parse(file string, data []byte, getenv func(string) (string, bool), kinds []*drivers.Kind, features ...Settings) (*Config, error) {
	return parse(file, data, &environment{getenv: getenv}, kinds, features, nil)
}

func parse(file string, data []byte, env *environment, kinds []*drivers.Kind, features []Settings, needed *part) (*Config, error) {
	c := defaults(file, features)
	c.part = needed
	r := &reader{file: file, dir: c.Dir, env: env, kinds: kinds, features: features, part: needed}
	if root, ok := r.decode(data); ok {
		c.read(root)
	}
	if err := r.result(); err != nil {
		return nil, err
	}
	c.Warnings = r.warnings
	c.Unchecked = r.unchecked
	return c, nil
}

// check reports keys that contradict each other.
func (c *Config) check(root Node) {
	// The issues of these two checks always stay mistakes, because a handler that runs here would get the database or folder.
	c.checkResources(root)
	c.checkFolders(root)
	defer root.lowerToWarnings(len(root.issues))

	if IsProject(c) {
		c.checkProject(root)
	} else if !root.misshapen("brokers") {
		c.checkBrokers(root)
		c.checkStore(root)
		if !root.misshapen("queues") {
			c.checkQueues(root)
			c.checkSends(root)
			c.checkPlans(root)
			for _, f := range root.features {
				if f.Check != nil {
					f.Check(root.Key(f.Key), c)
				}
			}
			c.checkDurable(root)
			c.checkMerges(root)
			c.checkTokens(root)
		}
	}
	c.checkBuckets(root)
	c.checkLimits(root)
	c.checkFair(root)
	c.checkPriorities(root)
	c.checkFormats(root)
	c.checkEvents(root)
	// If a token is written but could not be resolved, that is already reported.
	if c.Admin.Listen != "" && !loopback(c.Admin.Listen) && !root.Key("admin", "token").written() && len(c.Admin.Tokens) == 0 {
		root.Key("admin", "listen").Fail("%q is not loopback, so a token is required; "+
			`add token = "env:NAME", or listen on 127.0.0.1`, c.Admin.Listen)
	}
	const low = "%s is below the default of every handler, %s; raise it, or lower limits.%s"
	if minimum := c.Limits.Default.Memory; c.Limits.Memory < minimum {
		root.Key("limits", "max_memory").Fail(low, FormatSize(c.Limits.Memory), FormatSize(minimum), "memory")
	}
	if minimum := c.Limits.Default.Timeout; c.Limits.Timeout < minimum {
		root.Key("limits", "max_timeout").Fail(low, FormatDuration(c.Limits.Timeout), FormatDuration(minimum), "timeout")
	}
	if minimum := c.Limits.Default.CPU; c.Limits.CPU > 0 && c.Limits.CPU < minimum {
		root.Key("limits", "max_cpu").Fail(low, FormatDuration(c.Limits.CPU), FormatDuration(minimum), "cpu")
	}
}

// checkEvents checks the targets of events and dead letters.
func (c *Config) checkEvents(root Node) {
	if c.Events != "" {
		Refer(root.Key("events"), "queues", c.Events, c.Queues)
		if len(c.Queues[c.Events].Serves) > 0 {
			root.Key("events").Fail("queue %s has serves, so it would refuse events; give it a handler instead, or use another queue", c.Events)
		}
	}
	if c.OnDead == "" {
		return
	}
	n := root.Key("on_dead")
	queue, job, named := strings.Cut(c.OnDead, "/")
	if !named {
		job = c.OnDead
	}
	switch {
	case !ValidJob(job):
		n.Fail("%q is not a job; write JOB or QUEUE/JOB", c.OnDead)
	case named:
		Refer(n, "queues", queue, c.Queues)
		ReferToJob(n, c, queue, job)
	default:
		for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
			ReferToJob(n, c, name, job)
			if h := c.Queues[name].Handler; h != "" && h != job {
				n.Warn("queue %s passes every message to %s, also dead letters of its own; "+
					"write QUEUE/%s to send them to another queue", name, h, job)
			}
		}
	}
}

func (c *Config) checkQueues(root Node) {
	if len(c.Queues) == 0 {
		root.Key("queues").Fail("no queue is configured; add [queues.default] with broker = \"NAME\"")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q, n := c.Queues[name], root.Key("queues", name)
		if q.Broker != "" {
			Refer(n.Key("broker"), "brokers", q.Broker, c.Brokers)
		}
		if b := c.Brokers[q.Broker]; b.Driver != "" {
			c.checkNames(n, b)
		}
		if q.Retry == nil && c.Handlers[q.Handler].Retry == nil {
			n.Warn("has no retry, so a message becomes a dead letter after its first failure, unless its handler has one; " +
				"retry = {} allows 3 attempts")
		}
	}
}

// checkSends reports handlers that may send to an unknown queue, or to a job that the queue does not serve.
func (c *Config) checkSends(root Node) {
	for job, h := range c.Handlers {
		n := root.Key("handlers", job, "send")
		for _, place := range h.Send {
			queue, to, named := strings.Cut(place, "/")
			Refer(n, "queues", queue, c.Queues)
			if named {
				ReferToJob(n, c, queue, to)
			}
			if named && slices.Contains(h.Send, queue) {
				n.Fail("has %q, which includes %q; remove one of them", queue, place)
			}
		}
	}
}

// Refer reports a name at n if the section has no table of that name.
func Refer[T any](n Node, section, name string, tables map[string]T) {
	if _, ok := tables[name]; !ok {
		n.Fail("there is no [%s.%s]; %s", section, name, didYouMean(name, tables))
	}
}

// relative returns a path as it could stand in the file.
func (c *Config) relative(path string) string {
	if rel, err := filepath.Rel(c.Dir, path); err == nil {
		return rel
	}
	return path
}
