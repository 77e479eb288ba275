package drivers

import (
	"context"
	"log/slog"
	"time"
)

// Kind describes a driver to the host: its names, its settings in the configuration, and how to open a
// broker with it. Each driver's package has one. The command passes a table of them to the host.
type Kind struct {
	Name     string    // as in driver = "NAME"
	System   string    // messaging.system in traces, as OpenTelemetry names it
	Settings []Setting // the keys of [brokers.*] beside driver
	Names    []string  // the keys of [queues.*.NAME]: a queue's names on the broker, in place of the default ones
	Formats  []string  // the values of QueueOptions.Format that it knows
	Values   bool      // the driver implements KeyValue
	Fair     bool      // its queues can have Subqueues
	Keys     bool      // all its queues have Caps.Keys
	Volatile bool      // messages and values are lost when the host process ends

	Priorities bool // its queues can have Caps.Priorities
	Results    bool // the driver implements ResultStore

	// Alone may be nil. It reports whether no other host can use a broker with these settings.
	Alone func(Settings) bool
	// Check may be nil. It refuses settings that contradict each other. key is the one to report.
	Check func(Settings) (key string, err error)
	// Open opens a broker. The settings have passed Check. ctx bounds the opening only.
	Open func(ctx context.Context, s Settings, o OpenOptions) (Driver, error)
}

// Setting describes one key of [brokers.*].
type Setting struct {
	Name     string
	Form     Form
	Required bool
	Example  string // for error texts
	Default  any    // a string or time.Duration; a Directory's default is relative to the host's data directory

	Schemes []string // for a URL: the allowed schemes
	Several bool     // for a URL: several are allowed, separated by commas
	Most    int      // for an Integer: the largest value
	Word    string   // for a Duration: a word that is allowed instead, such as "always"
	Private bool     // for a Secret: refuse a file that other users of the machine can read
	// Login is for a Text, a Secret or a URL. It says that the driver takes the value from OpenOptions.Source for each new
	// connection, so that a change needs no restart. Of a URL, only the user and the password change.
	Login bool
	// Check refuses a Text or an entry of a List. A Text may do without it. The error continues a sentence
	// that begins with the value, such as `is not a schema name`.
	Check func(string) error
}

// Form says how a setting is written.
type Form int

// The forms. The value is a string unless stated otherwise.
const (
	Text      Form = iota
	URL            // never shown in errors, because it may hold a password
	Secret         // written as env:NAME or file:PATH
	Path           // a file
	Directory      // belongs to this broker alone; other users must not be able to write to it
	Address        // host:port
	Duration       // a time.Duration, or Setting.Word
	List           // a []string
	Integer        // an int from 1 to Setting.Most
	Size           // written in any unit; the value is an integer of bytes, or one with KiB, MiB or GiB
	Boolean        // a bool
)

// Settings are the values of one [brokers.*] table by key. A key without a value is missing.
type Settings map[string]any

// Text returns the string under key, or "".
func (s Settings) Text(key string) string { v, _ := s[key].(string); return v }

// List returns the list under key, or nil.
func (s Settings) List(key string) []string { v, _ := s[key].([]string); return v }

// Integer returns the number under key, or 0.
func (s Settings) Integer(key string) int { v, _ := s[key].(int); return v }

// Duration returns the duration under key. It is 0 if the key is missing or holds a word.
func (s Settings) Duration(key string) time.Duration { v, _ := s[key].(time.Duration); return v }

// OpenOptions is what the host passes to a driver beside the settings.
type OpenOptions struct {
	Broker string // its name in the configuration
	Worker string // this host's name, for dead letters and logs
	Logger *slog.Logger
	// LockWait is how long to wait for files that another process has locked.
	LockWait time.Duration
	// Visit is set by commands that end soon. A broker that several hosts form together is then only used, and does
	// not gain or lose a member. What an older version has stored is not migrated, so that older hosts can still start.
	Visit bool
	// Store is the key-value store of [store], or nil. A driver uses it if its broker cannot keep a
	// message's carry.
	Store KeyValue
	// Source has the credentials for new connections. If it is nil, the settings never change.
	Source Source
	// CacheBytes is about how much memory a broker inside this process may use to cache messages. 0: no limit.
	CacheBytes int
}

// Source follows the credentials of a broker while the broker is open.
type Source interface {
	// Current returns the broker's settings, with the present values of each Setting.Login. It reads files, and
	// returns the last values while one cannot be read. It may be called concurrently. The caller must not change the result.
	Current() Settings
}
