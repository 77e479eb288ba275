package plugindir

import (
	"crypto/tls"
	"maps"
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/awssign"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// EngineConfig returns the part of a handler's settings that the engine needs, except for HTTP.
func EngineConfig(h config.Handler) engine.Config {
	c := engine.Config{
		Job:     h.Job,
		Memory:  h.Memory,
		Timeout: h.Timeout,
		CPU:     h.CPU,

		SecretsAtStart: h.SecretsAtStart,
		RandomAtStart:  h.RandomAtStart,
		StartTimeout:   h.StartTimeout,
		CompileMemory:  h.CompileMemory,
		CompileTime:    h.CompileTime,
		NoOptimize:     !h.Optimize,

		Result:    h.Result,
		ErrorText: h.Error,
		Log:       h.Log,
		CallDepth: h.CallDepth,
		Instances: engine.Instances(h.Instances),
		Recycle:   h.Recycle,
		Values:    values(h),
		Secrets:   h.Secrets,
		Hidden:    h.Injected(),
		Function:  h.Function,
		Send:      h.Send,
		Sends:     h.SendMax,
		SendBytes: h.SendBytes,
		Grants:    h.Grants,
		Durable:   h.Durable != nil,
	}
	c.PreparePackages = h.PreparePackages
	if h.Plan != "" {
		c.Customer = h.Customer
	}
	if h.KV != nil {
		c.KVBytes = h.KV.MaxBytes
	}
	if h.Durable != nil {
		c.Instances, c.Reads = engine.Fresh, h.Durable.Reads
	}
	return c
}

// values returns a handler's config, and the variables for http.aws that the handler does not set itself.
func values(h config.Handler) map[string]string {
	if h.HTTP == nil || h.HTTP.AWS == nil {
		return h.Config
	}
	all := h.HTTP.AWS.Environment()
	for name := range h.Secrets {
		delete(all, name)
	}
	maps.Copy(all, h.Config)
	return all
}

// WithHTTP returns c with a client for the HTTP requests that the handler may make. If it may make
// none, c is returned unchanged. onCall is called after each request, with a word from
// egress.Options.OnCall, and may be nil. Call close after closing the module; it closes the
// client's connections.
func WithHTTP(c engine.Config, h config.Handler, onCall func(job, result string)) (granted engine.Config, close func()) {
	if h.HTTP == nil {
		return c, func() {}
	}
	o := egress.Options{
		Allow:          h.HTTP.Allow,
		Private:        h.HTTP.Private,
		Inject:         map[egress.Target]map[string]string{},
		Roots:          h.HTTP.Pool(),
		MaxRequest:     h.HTTP.Request,
		MaxResponse:    h.HTTP.Response,
		MaxUpload:      h.HTTP.Upload,
		MaxDownload:    h.HTTP.Download,
		Timeout:        h.HTTP.Timeout,
		MaxConnections: h.HTTP.Connections,
		PerServer:      h.HTTP.PerServer,
		Certificates:   map[egress.Target]tls.Certificate{},
	}
	for target, headers := range h.HTTP.Inject {
		o.Inject[target] = headers
	}
	for target, certificate := range h.HTTP.Certificates {
		o.Certificates[target] = certificate.TLS()
	}
	if p := h.HTTP.Proxy; p != nil {
		o.Proxy = &egress.Proxy{
			Server: p.Server, User: p.User, Password: string(p.Password), Except: p.Except, Resolves: p.Resolves,
		}
	}
	if h.HTTP.AWS != nil {
		o.Signer = awssign.New(h.HTTP.AWS, h.HTTP.Request)
	}
	if onCall != nil {
		o.OnCall = func(result string) { onCall(h.Job, result) }
	}
	client := egress.New(o)
	c.HTTP, c.HTTPCalls = client, h.HTTP.Calls
	return c, client.Close
}

// settings returns the job's effective settings under the current configuration.
func (d *Directory) settings(name string, src *source) (config.Resolved, error) {
	c := d.o.Config()
	a := src.stamp.assigned
	if a != nil && a.Resolve != nil {
		return a.Resolve(c, src.sidecar)
	}
	var s *config.Sidecar
	if src.sidecar != nil {
		var err error
		trusted := c.TrustSidecars && (a == nil || a.Trusted)
		if s, err = c.ParseSidecar(filepath.Join(d.o.Dir, name+sidecarExt), src.sidecar, trusted); err != nil {
			return config.Resolved{}, err
		}
	}
	return c.Resolve(name, s)
}

// engineConfigOf is EngineConfig for settings that may leave the kind of instance to the module.
func engineConfigOf(r config.Resolved) engine.Config {
	c := EngineConfig(r.Handler)
	if r.AutoInstances {
		c.Instances = ""
	}
	return c
}
