package config

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/net/publicsuffix"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// This file turns a job's settings into a project's configuration. It begins with the values as the host's file has them, so it never
// meets the value of a variable or a secret. It also leaves out where the host keeps these.

// Exported is the settings of one job, for a machine that is not its host.
type Exported struct {
	Settings string `json:"settings"` // a project's configuration, in TOML
	// Withheld has a sentence for each thing that only the host has.
	Withheld []string `json:"withheld"`
}

// export collects the tables of an Exported.
type export struct {
	job      string
	tables   map[string]any
	withheld []string
}

// Export returns the settings of a job without a plan. trusted is its sidecar if that grants access, and otherwise nil.
func Export(c *Config, job string, trusted []byte) (Exported, error) {
	inFile, configured := c.Handlers[job]
	if configured && inFile.written == nil {
		return Exported{}, fmt.Errorf("the settings of %s do not come from a file: %w", job, drivers.ErrUnsupported)
	}
	root, ok := (&reader{}).decode(trusted)
	if !ok {
		return Exported{}, fmt.Errorf("the sidecar of %s is not valid TOML: %w", job, drivers.ErrInvalid)
	}
	h := tableOf(root.Value)
	for key, value := range inFile.written {
		if shipped := tableOf(h[key]); shipped != nil && (key == "config" || key == "secrets") {
			maps.Copy(shipped, tableOf(value))
		} else {
			h[key] = value
		}
	}
	e := &export{job: job, tables: map[string]any{"handlers": map[string]any{job: h}}}
	if limits := c.Limits.Default.written; limits != nil {
		e.tables["limits"] = limits
	}
	if h["sha256"] != nil {
		e.withhold(h, "sha256", "the host accepts only one module")
	}
	if h["secrets"] != nil {
		h["secrets"] = variables("", slices.Collect(maps.Keys(tableOf(h["secrets"]))))
	}
	e.http(h, false)
	e.folders(h)
	for _, k := range builtin.All {
		e.grant(h, k, inFile.Grants[k.Key])
	}
	return e.result()
}

// ExportInPlan is Export for a handler of a plan, with the names of its secrets. A customer learns no private address.
func ExportInPlan(c *Config, plan, job string, secrets []string, forCustomer bool) (Exported, error) {
	p := maps.Clone(c.Plans[plan].Handler.written)
	if p == nil {
		return Exported{}, fmt.Errorf("there is no plan %.100q: %w", plan, drivers.ErrNotFound)
	}
	for _, key := range notOfHandlers {
		delete(p, key)
	}
	h := map[string]any{}
	if len(secrets) > 0 {
		h["secrets"] = variables("", secrets)
	}
	e := &export{job: job, tables: map[string]any{"plans": map[string]any{plan: p}, "handlers": map[string]any{job: h}}}
	e.http(p, forCustomer)
	return e.result()
}

func (e *export) result() (Exported, error) {
	text, err := EncodeProject(e.tables)
	slices.Sort(e.withheld)
	return Exported{text, append([]string{}, e.withheld...)}, err
}

// EncodeProject returns the same text for the same tables.
func EncodeProject(tables map[string]any) (string, error) {
	var b bytes.Buffer
	encoder := toml.NewEncoder(&b)
	encoder.Indent = ""
	err := encoder.Encode(tables)
	return b.String(), err
}

func (e *export) withhold(table map[string]any, key, format string, args ...any) {
	delete(table, key)
	e.withheld = append(e.withheld, e.job+": "+fmt.Sprintf(format, args...))
}

var notInVariable = lazy.Regexp(`[^A-Za-z0-9_]+`)

// VariableFor returns the name of the environment variable from which a project reads a secret.
func VariableFor(secret string) string {
	if isEnvName(secret) {
		return secret
	}
	name := strings.ToUpper(strings.Trim(notInVariable.ReplaceAllString(secret, "_"), "_"))
	if !isEnvName(name) {
		name = "_" + name
	}
	return name
}

// variables returns a table of secrets that come from the project's environment.
func variables(prefix string, names []string) map[string]any {
	table := map[string]any{}
	for _, name := range names {
		table[name] = "env:" + VariableFor(prefix+name)
	}
	return table
}

// own replaces a table below parent with a copy, because the running configuration shares it. It returns nil if there is no table.
func own(parent map[string]any, key string) map[string]any {
	table := maps.Clone(tableOf(parent[key]))
	if table != nil {
		parent[key] = table
	}
	return table
}

func (e *export) http(h map[string]any, forCustomer bool) {
	table := own(h, "http")
	inject := own(table, "inject")
	for server, headers := range inject {
		inject[server] = variables(strings.TrimPrefix(server, "https://")+" ", slices.Collect(maps.Keys(tableOf(headers))))
	}
	for server := range tableOf(table["certificates"]) {
		e.withhold(table, "certificates", "the host has a client certificate for %s", server)
	}
	if table["roots"] != nil {
		e.withhold(table, "roots", "the host trusts further certificates for http")
	}
	switch proxy := table["proxy"]; {
	case proxy == nil:
	case forCustomer:
		e.withhold(table, "proxy", "requests go through a proxy")
	case tableOf(proxy) != nil:
		e.withhold(table, "proxy", "requests go through the proxy %v", tableOf(proxy)["url"])
	default:
		e.withhold(table, "proxy", "requests go through the proxy %v", proxy)
	}
	if aws := own(table, "aws"); aws["profile"] != nil || aws["role"] != nil {
		delete(aws, "profile")
		e.withhold(aws, "role", "the host signs for AWS with a profile or a role of its own")
	}
	if !forCustomer || table["allow_private"] == nil {
		return
	}
	e.withhold(table, "allow_private", "the plan may also allow private servers, which tests report as not allowed")
	allow, _ := table["allow"].([]any)
	table["allow"] = slices.DeleteFunc(slices.Clone(allow), isPrivateServer)
}

// isPrivateServer reports whether an entry of allow shows a private address, or a name outside the public DNS.
func isPrivateServer(entry any) bool {
	t, err := egress.ParseTarget(fmt.Sprint(entry))
	if err != nil { // it has a variable, and the rest may be a part of such an address
		return true
	}
	if addr, literal := t.Addr(); literal {
		return (egress.Networks{}).Refuses(addr) != ""
	}
	name, wild := t.Wildcard()
	if !wild {
		name = t.URL().Hostname()
	}
	_, public := publicsuffix.PublicSuffix(name[strings.LastIndex(name, ".")+1:])
	return !public
}

// ProjectFolders is where a project keeps the folders that stand in for those of the host.
const ProjectFolders = "folders"

// folders keeps only the paths that the handler sees.
func (e *export) folders(h map[string]any) {
	table := own(h, folders.Key)
	for _, key := range []string{"read", "write"} {
		entries, _ := table[key].([]any)
		var local []string
		for _, entry := range entries {
			guest, _, _ := strings.Cut(fmt.Sprint(entry), "=")
			local = append(local, guest+"="+ProjectFolders+"/"+strings.ToLower(VariableFor(guest)))
		}
		if local != nil {
			table[key] = local
		}
	}
}

// grant takes files and secrets out of the table of a capability, and adds the name of its resource. inForce may be nil.
func (e *export) grant(h map[string]any, k *capability.Kind, inForce drivers.Settings) {
	table := own(h, k.Key)
	for _, s := range k.Settings {
		if table[s.Name] != nil && slices.Contains([]drivers.Form{drivers.Path, drivers.Directory, drivers.Secret, drivers.URL}, s.Form) {
			e.withhold(table, s.Name, "the host has %s.%s", k.Key, s.Name)
		}
	}
	r := k.Resources
	if r == nil {
		return
	}
	if name, short := h[k.Key].(string); short {
		table = map[string]any{r.Key: name}
		h[k.Key] = table
	}
	if name, granted := table[r.Key].(string); granted {
		name = cmp.Or(inForce.Text(r.Key), name) // the name of a table cannot be a variable
		table[r.Key] = name
		e.tables[r.Table] = map[string]any{name: variables(r.Key+" "+name+" ", []string{"url"})}
	}
}

// HandlerOf returns the settings of an Exported, with a sidecar that may be nil. Its secrets are placeholders. unknown names the
// settings that it lacks, because their variables are neither in the environment nor in the file DotEnv of the working directory.
func HandlerOf(e Exported, job string, sidecar []byte) (r Resolved, unknown []Issue, err error) {
	env := environment{getenv: os.LookupEnv, dirs: []string{"."}}
	c, err := parse("the host's settings", []byte(e.Settings), &env, nil, nil, &part{brokerless: true})
	if err != nil {
		return r, nil, err
	}
	var s *Sidecar
	if sidecar != nil {
		if s, err = SidecarFor(c, job+".toml", sidecar); err != nil {
			return r, nil, err
		}
	}
	r, err = c.Resolve(job, s)
	unknown = slices.DeleteFunc(c.Unchecked, func(i Issue) bool { return !strings.Contains(i.Text, errUnset.Error()) })
	return r, unknown, cmp.Or(env.err, err)
}
