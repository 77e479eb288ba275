package embeddeddriver

import (
	"bytes"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// password lets the producers' password change while the server runs. The server knows only the first one. So the relay compares a
// producer's password with the present one, and gives the server the first one if they are equal, and otherwise none.
type password struct {
	first  string
	source drivers.Source // may be nil
}

// translate returns a producer's CONNECT command as the server must get it.
func (p password) translate(line []byte) ([]byte, error) {
	if p.source == nil || p.first == "" {
		return line, nil
	}
	present := p.source.Current().Text("password")
	if present == p.first {
		return line, nil
	}
	text := bytes.TrimSpace(line)[len("CONNECT"):]
	var given struct{ Pass string }
	var options map[string]any
	if json.Unmarshal(text, &given) != nil || json.Unmarshal(text, &options) != nil || options == nil {
		return nil, errProtocol
	}
	maps.DeleteFunc(options, func(name string, _ any) bool { return strings.EqualFold(name, "pass") }) // the server ignores the case
	if present != "" && subtle.ConstantTimeCompare([]byte(given.Pass), []byte(present)) == 1 {
		options["pass"] = p.first
	}
	text, err := json.Marshal(options)
	return fmt.Appendf(nil, "CONNECT %s\r\n", text), err
}
