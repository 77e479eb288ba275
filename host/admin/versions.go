package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/operations/service"
)

// Shipping returns the calls about versions of handlers, for the commands. Its type is internal, and may change.
func (c *Client) Shipping() service.Shipping { return remoteShipper{c} }

// remoteShipper implements service.Shipping.
type remoteShipper struct{ c *Client }

func handlerPath(job string) string { return "/v1/handlers/" + segment(job) }

func (s remoteShipper) Versions(ctx context.Context, job string) (all shipping.Versions, err error) {
	err = s.c.do(ctx, http.MethodGet, handlerPath(job)+"/versions", nil, &all)
	return all, orNoShipping(err)
}

func (s remoteShipper) Download(ctx context.Context, job, version, part string) ([]byte, error) {
	var file api.File
	err := s.c.do(ctx, http.MethodGet, handlerPath(job)+"/versions/"+segment(version)+"/"+part, nil, &file)
	return file.Content, orNoShipping(err)
}

func (s remoteShipper) Deploy(ctx context.Context, u shipping.Upload) (done shipping.Change, err error) {
	err = s.upload(ctx, "/versions", u, nil, &done)
	return done, err
}

func (s remoteShipper) Try(ctx context.Context, u shipping.Upload, message []byte) (report drafts.Report, err error) {
	err = s.upload(ctx, "/try", u, message, &report)
	return report, err
}

func (s remoteShipper) Sidecar(ctx context.Context, job string) (found deploys.Sidecar, err error) {
	err = s.c.do(ctx, http.MethodGet, handlerPath(job)+"/sidecar", nil, &found)
	return found, orNoShipping(err)
}

func (s remoteShipper) Settings(ctx context.Context, job, plan string) (found shipping.Settings, err error) {
	err = s.c.do(ctx, http.MethodGet, handlerPath(job)+"/settings?plan="+url.QueryEscape(plan), nil, &found)
	return found, orNoShipping(err)
}

func (s remoteShipper) ChangeSidecar(ctx context.Context, job string, req deploys.SidecarRequest) (shipping.Change, error) {
	return s.change(ctx, http.MethodPut, handlerPath(job)+"/sidecar", req)
}

func (s remoteShipper) upload(ctx context.Context, verb string, u shipping.Upload, message []byte, out any) error {
	q := url.Values{}
	for name, value := range map[string]string{"label": u.Label, "plan": u.Plan, "customer": u.Customer} {
		if value != "" {
			q.Set(name, value)
		}
	}
	if u.Canary != nil {
		q.Set("canary", strconv.FormatFloat(u.Canary.Percent, 'f', -1, 64))
		q.Set("successes", strconv.Itoa(u.Canary.Successes))
		q.Set("failures", strconv.Itoa(u.Canary.Failures))
		if u.Canary.PatienceMS != 0 {
			q.Set("patience_ms", strconv.Itoa(u.Canary.PatienceMS))
		}
	}
	form, contentType, err := formOf(u, message)
	if err != nil {
		return err
	}
	path := strings.TrimSuffix(handlerPath(u.Job)+verb+"?"+q.Encode(), "?")
	return orNoShipping(s.c.stream(ctx, http.MethodPost, path, moduleHeader(contentType), form, out))
}

// formOf returns the form of a new version. It reads the module only when the form is read.
func formOf(u shipping.Upload, message []byte) (form io.Reader, contentType string, err error) {
	var frame bytes.Buffer
	parts := multipart.NewWriter(&frame)
	for name, text := range map[string][]byte{deploys.MessagePart: message, deploys.SidecarPart: u.Sidecar} {
		if text == nil {
			continue
		}
		if err := parts.WriteField(name, string(text)); err != nil {
			return nil, "", err
		}
	}
	if len(u.Secrets) > 0 {
		text, err := json.Marshal(map[string]string(u.Secrets)) // config.Secrets would hide the values
		if err == nil {
			err = parts.WriteField(deploys.SecretsPart, string(text))
		}
		if err != nil {
			return nil, "", err
		}
	}
	if _, err := parts.CreateFormFile(deploys.ModulePart, "module.wasm"); err != nil {
		return nil, "", err
	}
	head := strings.NewReader(frame.String())
	frame.Reset()
	err = parts.Close()
	return io.MultiReader(head, u.Module, &frame), parts.FormDataContentType(), err
}

func (s remoteShipper) Rollback(ctx context.Context, job string, version shipping.Name) (shipping.Change, error) {
	req := deploys.RollbackRequest{Version: deploys.VersionName(version.Any)}
	if version.Number != 0 {
		req.Number = &version.Number
	}
	if version.Label != "" {
		req.Label = &version.Label
	}
	return s.change(ctx, http.MethodPost, handlerPath(job)+"/rollback", req)
}

func (s remoteShipper) Decide(ctx context.Context, job, id string, accept bool) (shipping.Change, error) {
	verb := "reject"
	if accept {
		verb = "accept"
	}
	return s.change(ctx, http.MethodPost, handlerPath(job)+"/canary/"+verb, deploys.DecisionRequest{ID: id})
}

func (s remoteShipper) Remove(ctx context.Context, job string, how shipping.Removal) (shipping.Change, error) {
	q := url.Values{"values": {strconv.FormatBool(how.Values)}, "use_file": {strconv.FormatBool(how.UseFile)}}
	return s.change(ctx, http.MethodDelete, handlerPath(job)+"?"+q.Encode(), nil)
}

func (s remoteShipper) change(ctx context.Context, method, path string, in any) (done shipping.Change, err error) {
	err = s.c.do(ctx, method, path, in, &done)
	return done, orNoShipping(err)
}

// orNoShipping returns deploys.ErrNoShipping if an error means that the host lacks the route, and otherwise the error.
func orNoShipping(err error) error {
	var remote *RemoteError
	if !errors.As(err, &remote) {
		return err
	}
	unknownPath := remote.Status == http.StatusNotFound && !errors.Is(err, drivers.ErrNotFound)
	if unknownPath || remote.Status == http.StatusMethodNotAllowed || remote.Status == http.StatusNotImplemented {
		return deploys.ErrNoShipping
	}
	return err
}

func (s remoteShipper) ChangeSecrets(ctx context.Context, job string, c shipping.SecretChange) (shipping.Change, error) {
	return s.change(ctx, http.MethodPost, handlerPath(job)+"/secrets", deploys.SecretsRequest{Set: c.Set, Delete: c.Delete})
}

func (s remoteShipper) Rekey(ctx context.Context, req keys.Request) (done keys.Result, err error) {
	err = s.c.repeat(ctx, http.MethodPost, "/v1/rekey", req, &done, true)
	return done, orNoShipping(err)
}

// Deploy gives the host a module as the newest version of a job. The host loads it afterwards; Handlers tells how that
// ends.
func (c *Client) Deploy(ctx context.Context, job string, module []byte) error {
	return c.once(ctx, http.MethodPut, handlerPath(job), module, nil)
}

// DeployFrom is Deploy for a module that need not fit into memory.
func (c *Client) DeployFrom(ctx context.Context, job string, module io.Reader) error {
	return c.stream(ctx, http.MethodPut, handlerPath(job), moduleHeader("application/wasm"), module, nil)
}

// moduleHeader returns the header of a request with a module. The client waits until the host asks for the body, because a client
// that is still sending may miss an early refusal.
func moduleHeader(contentType string) http.Header {
	return http.Header{"Content-Type": {contentType}, "Expect": {"100-continue"}}
}
