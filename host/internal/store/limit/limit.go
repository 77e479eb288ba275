// Package limit lets hosts keep limits together: how many messages of a job run at the same time, or how many start in
// a period. A limit can hold for each customer separately, or for any other group of messages.
//
// The hosts agree through a bucket of their broker. There is no leader.
//
// Slots. A limit of running messages has slots. The bucket has one entry for each group that has runs. It says how many
// of the slots each host has taken. A host keeps slots while it needs them, and returns the ones that it did not
// use lately. So a busy group costs few requests.
//
// Leases. Each host with slots has an entry of its own in the bucket, which expires unless the host renews it. The
// slots of a host without such an entry are free. A host that was frozen notices by its own clock that the entry is
// gone, and interrupts the runs that had the slots.
//
// Starts. For a rate, the entry of a group is the time from which it has no starts on loan any more. It moves on with
// each start. When that time has passed, the entry expires.
//
// Budgets. A limit of processor time works in a similar way; see budget.go.
package limit

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// Limit is a limit for each group of a job's messages.
type Limit struct {
	Running int           // messages that run at the same time; 0: the limit is a rate
	Starts  int           // messages that start in Per
	Per     time.Duration // of a rate or a budget
	Key     Key
	CPU     time.Duration // processor time that may be used in Per; if it is not 0, the limit is a budget
	// Pool, unless it is "", takes the place of the job in the names of groups, so several jobs can share them. It has no spaces.
	Pool string `json:"-"`
}

// holder returns what begins the names of the limit's groups. No job's name begins with "@".
func (l Limit) holder(job string) string {
	if l.Pool != "" {
		return "@" + l.Pool
	}
	return job
}

func (l Limit) isBudget() bool { return l.CPU > 0 }

// Every returns the time between two starts of a rate, and 0 for other limits.
func (l Limit) Every() time.Duration {
	if l.Running > 0 || l.isBudget() {
		return 0
	}
	return max(1, l.Per/time.Duration(l.Starts))
}

// Name tells the limits of a job apart. It stays the same if the number of running messages changes.
func (l Limit) Name() string {
	if l.Running > 0 {
		return "running " + string(l.Key)
	}
	if l.isBudget() {
		return "cpu " + l.Per.String() + " " + string(l.Key)
	}
	return "rate " + l.Per.String() + " " + string(l.Key)
}

// Key says which value of a message names its group: that of a header ("header:NAME"), or a place in a JSON payload
// ("json:/account/id", a JSON pointer). All messages without the value are one group, and so are all messages if the
// key is "".
type Key string

const (
	headerKey = "header:"
	jsonKey   = "json:"
)

// ParseKey checks a key. Its error continues a sentence that begins with the text.
func ParseKey(text string) (Key, error) {
	name, ofHeader := strings.CutPrefix(text, headerKey)
	pointer, ofJSON := strings.CutPrefix(text, jsonKey)
	if ofHeader && name != "" && !strings.ContainsAny(name, " \t:") || ofJSON && strings.HasPrefix(pointer, "/") {
		return Key(text), nil
	}
	return "", errors.New(`is not a key; write "header:NAME", or "json:/PLACE" for a place in a JSON payload such as "json:/account/id"`)
}

// IsHeader reports whether the key is the header with this name.
func (k Key) IsHeader(name string) bool { return strings.EqualFold(string(k), headerKey+name) }

// Of returns the group of a message, "" if it lacks the value.
func (k Key) Of(h drivers.Header, payload []byte) string {
	if name, ok := strings.CutPrefix(string(k), headerKey); ok {
		value, _ := h.Get(name)
		return value
	}
	if pointer, ok := strings.CutPrefix(string(k), jsonKey); ok {
		if value := valueAt(payload, pointer); value != "" {
			return value
		}
		if !json.Valid(payload) {
			return valueAt(standardJSON(payload), pointer)
		}
	}
	return ""
}

// stringOrNaN matches strings too, so that the words inside them stay.
var stringOrNaN = lazy.Regexp(`"(?:[^"\\]|\\.)*"|NaN|-?Infinity`)

// standardJSON converts what handlers read as JSON although it is not: a byte order mark, UTF-16 and UTF-32, and the NaN and
// Infinity that Python writes.
func standardJSON(payload []byte) []byte {
	text, _ := saved.Text(payload) // nil if it cannot be converted, and then it has no values
	if !bytes.Contains(text, []byte("NaN")) && !bytes.Contains(text, []byte("Infinity")) {
		return text
	}
	return stringOrNaN.ReplaceAllFunc(text, func(token []byte) []byte {
		if token[0] == '"' {
			return token
		}
		return []byte("null")
	})
}

var unescape = strings.NewReplacer("~1", "/", "~0", "~")

// valueAt returns the string, number or boolean at a place of a JSON document. If there is none, it returns "".
func valueAt(document json.RawMessage, pointer string) string {
	for part := range strings.SplitSeq(pointer[1:], "/") {
		part = unescape.Replace(part)
		var object map[string]json.RawMessage
		var array []json.RawMessage
		if json.Unmarshal(document, &object) == nil {
			document = object[part]
			continue
		}
		i, err := strconv.Atoi(part)
		if err != nil || json.Unmarshal(document, &array) != nil || i < 0 || i >= len(array) {
			return ""
		}
		document = array[i]
	}
	var value any
	d := json.NewDecoder(strings.NewReader(string(document)))
	d.UseNumber()
	if d.Decode(&value) != nil {
		return ""
	}
	switch v := value.(type) {
	case string:
		if !utf8.Valid(document) { // the decoder has replaced all such letters with the same one
			return strconv.Quote(string(document[1 : len(document)-1]))
		}
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	}
	return ""
}
