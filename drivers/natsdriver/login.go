package natsdriver

import (
	"errors"
	"net/url"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// login returns the servers for the client, and the options with which it asks for its login at each connection. The client would
// prefer a login in a URL and keep it for ever. So a login that all URLs share is taken out of them.
func (o Options) login() (servers string, opts []nats.Option) {
	servers, _, shared := splitLogin(o.URL)
	opts = append(opts, nats.UserInfoHandler(func() (string, string) {
		user, password, _ := o.currentLogin()
		return user, password
	}))
	if shared { // otherwise a URL may have a token, and the client refuses to have two
		opts = append(opts, nats.TokenHandler(func() string {
			_, _, token := o.currentLogin()
			return token
		}))
	}
	return servers, opts
}

// tlsFiles returns the option with which the client reads CA, Cert and Key at each connection. It also turns TLS on.
func (o Options) tlsFiles() nats.Option {
	files := connect.TLSFiles{CA: o.CA, Cert: o.Cert, Key: o.Key}
	switch {
	case o.Cert == "":
		return nats.ClientTLSConfig(nil, files.Roots)
	case o.CA == "":
		return nats.ClientTLSConfig(files.Certificate, nil)
	}
	return nats.ClientTLSConfig(files.Certificate, files.Roots)
}

// dial connects, and follows the system's certificate authorities if the settings name none. A client that has authorities
// insists on TLS. So if neither the address nor the settings ask for TLS, a first connection finds out whether the server does.
func (o Options) dial(servers string, opts []nats.Option) (*nats.Conn, error) {
	if o.TLS != nil || o.CA != "" {
		return nats.Connect(servers, opts...)
	}
	if o.Cert == "" && !strings.Contains(servers, "tls://") && !strings.Contains(servers, "wss://") {
		nc, err := nats.Connect(servers, opts...)
		if err == nil && nc.TLSRequired() {
			nc.SetDisconnectErrHandler(nil)
			nc.SetClosedHandler(nil)
			nc.Close()
		} else if !errors.Is(err, nats.ErrTLS) {
			return nc, err
		}
	}
	return nats.Connect(servers, append(opts, func(o *nats.Options) error {
		o.RootCAsCB = connect.SystemRoots
		return nil
	})...)
}

// currentLogin follows the client's rules: the login in the URLs wins, and a user without a password there is a token.
func (o Options) currentLogin() (user, password, token string) {
	if o.source != nil {
		now := o.source.Current()
		o.URL, o.User, o.Password = now.Text("url"), now.Text("user"), now.Text("password")
	}
	_, inURL, _ := splitLogin(o.URL)
	if password, ok := inURL.Password(); ok {
		return inURL.Username(), password, ""
	}
	if inURL != nil || o.User == "" {
		return "", "", inURL.Username()
	}
	return o.User, o.Password, ""
}

// splitLogin returns a list of URLs without their login, and the login, which is nil if they have none. If they do not all have
// the same one, shared is false and the list is unchanged.
func splitLogin(urls string) (servers string, login *url.Userinfo, shared bool) {
	all := strings.Split(urls, ",")
	for i, server := range all {
		u, err := url.Parse(strings.TrimSpace(server))
		if err != nil || u.Host == "" || (i > 0 && u.User.String() != login.String()) { // the client adds a missing scheme
			return urls, nil, false
		}
		login, u.User = u.User, nil
		all[i] = u.String()
	}
	return strings.Join(all, ","), login, true
}
