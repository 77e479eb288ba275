package tcp

import (
	"bytes"
	"encoding/binary"
	"net/http"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Records leave out the handler's secrets anyway. But a password may come from elsewhere, or go out as a hash. So this
// file finds the logins of common protocols. It changes only what the guest writes, which a replay does not need.

const redacted = "redacted"

// loginHeader marks a write that is all part of a login. It takes that from Admit to noted.
const loginHeader = "Login"

// login is where a connection is in a login of several steps.
type login int

const (
	unused login = iota
	outside
	inSASL     // the steps after AUTH of SMTP and POP3, or AUTHENTICATE of IMAP
	inMySQL    // from the answer to the greeting, or from COM_CHANGE_USER, until the next command
	afterMySQL // commands
)

var (
	// loginLine is a command of SMTP, POP3, IMAP, FTP or NATS, or one of Redis as a line.
	loginLine = lazy.Regexp(`^(?i)(AUTH|PASS|HELLO \d AUTH|CONNECT|\w{1,16} (?:LOGIN|AUTHENTICATE)) [^\r\n]*`)
	saslStep  = lazy.Regexp(`^[A-Za-z0-9+/=]*\r?\n?$`)
	// redisLogin is a command up to its credentials. AUTH has one or two, and HELLO two.
	redisLogin = lazy.Regexp(`\*(\d)\r\n(?i)(?:\$5\r\nHELLO\r\n\$1\r\n\d\r\n)?\$4\r\nAUTH\r\n`)
)

// follow marks a write that belongs to a login, and returns the state after it.
func (l login) follow(c *capability.Call) login {
	const changeUser = 0x11
	b := c.Body
	sequence, isPacket := mysqlSequence(b)
	command := len(b) > 4 && b[3] == 0
	switch {
	case l == unused && isPacket && sequence == 1,
		l == inMySQL && !command,
		(l == inMySQL || l == afterMySQL) && isPacket && command && b[4] == changeUser:
		l = inMySQL
	case l == inMySQL || l == afterMySQL:
		return afterMySQL
	case l == inSASL && saslStep.Match(b):
	case loginLine.Match(b):
		return inSASL
	default:
		return outside
	}
	c.Header = http.Header{loginHeader: nil}
	return l
}

// mysqlSequence returns the number of the packet that b begins with.
func mysqlSequence(b []byte) (sequence byte, ok bool) {
	if len(b) < 4 {
		return 0, false
	}
	return b[3], int(binary.LittleEndian.Uint32(b)&0xffffff) <= len(b)-4
}

// noted is an Op.Noted.
func noted(c capability.Call) capability.Call {
	if _, marked := c.Header[loginHeader]; marked || isPostgresPassword(c.Body) {
		c.Header = nil
		c.Body = []byte(redacted)
	} else if len(c.Body) > 0 {
		c.Body = withoutRedisLogins(loginLine.ReplaceAll(c.Body, []byte("$1 "+redacted)))
	}
	return c
}

func isPostgresPassword(b []byte) bool {
	return len(b) > 5 && b[0] == 'p' && int(binary.BigEndian.Uint32(b[1:])) == len(b)-1
}

// withoutRedisLogins keeps the other commands of a pipeline.
func withoutRedisLogins(b []byte) (out []byte) {
	for at := redisLogin.FindSubmatchIndex(b); at != nil; at = redisLogin.FindSubmatchIndex(b) {
		credentials := min(int(b[at[2]]-'0')-1, 2)
		out = append(out, b[:at[1]]...)
		b = b[at[1]:]
		for range credentials {
			out = append(out, "$8\r\n"+redacted+"\r\n"...)
			b = afterRedisString(b)
		}
	}
	return append(out, b...)
}

// afterRedisString returns nothing if b does not begin with a whole string.
func afterRedisString(b []byte) []byte {
	head, rest, _ := bytes.Cut(b, []byte("\r\n"))
	size, err := strconv.ParseUint(string(bytes.TrimPrefix(head, []byte("$"))), 10, 16)
	if err != nil {
		return nil
	}
	return rest[min(int(size)+2, len(rest)):]
}
