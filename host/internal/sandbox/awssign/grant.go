// Package awssign lets handlers call AWS without holding a key. A handler's environment has a placeholder, with which
// its AWS client signs as usual. The host reads service and region from that signature, checks them and the server
// against the grant, and signs again with its own credentials.
package awssign

import (
	"errors"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// placeholder is the handler's access key id. AWS repeats it in its error for a URL that the handler has presigned.
const placeholder = "GUESTHAND-PLACEHOLDER-CANNOT-PRESIGN"

// Grant is a handler's table http.aws.
type Grant struct {
	Services []string        // as signatures name them
	Regions  []string        // at least one; the first is the handler's default
	Endpoint *egress.Target  // takes the place of AWS's own servers; may be nil
	Servers  []egress.Target // further servers that get signed requests
	Profile  string          // of the host's shared AWS files; "": the SDK chooses
	Role     string          // the ARN of a role that the host assumes, or ""
}

// Environment returns the variables that make AWS's clients work without further settings.
func (g *Grant) Environment() map[string]string {
	env := map[string]string{
		"AWS_ACCESS_KEY_ID":         placeholder,
		"AWS_SECRET_ACCESS_KEY":     "placeholder",
		"AWS_REGION":                g.Regions[0],
		"AWS_DEFAULT_REGION":        g.Regions[0], // boto3 reads only this one
		"AWS_EC2_METADATA_DISABLED": "true",
	}
	if g.Endpoint != nil {
		env["AWS_ENDPOINT_URL"] = g.Endpoint.URL().String()
	}
	return env
}

var (
	word    = lazy.Regexp(`^[a-z][a-z0-9-]{0,62}$`)
	roleARN = lazy.Regexp(`^arn:[a-z-]+:iam::\d{12}:role/\S+$`)
)

// issuers are services whose purpose includes handing out AWS credentials.
var issuers = []string{
	"sts", "iam", "sso", "sso-oauth", "awsssoportal", "signin", "cognito-identity", "rolesanywhere",
	"eks-auth", "s3express",
}

// signedAs has the names in signatures of some clients that are called otherwise.
var signedAs = map[string]string{
	"sesv2": "ses", "bedrock-runtime": "bedrock", "sagemaker-runtime": "sagemaker", "cloudwatch": "monitoring",
	"eventbridge": "events", "stepfunctions": "states", "sfn": "states", "opensearch": "es",
}

// ParseService checks an entry of Services. Its error continues a sentence that begins with the text.
func ParseService(s string) (string, error) {
	switch {
	case !word.MatchString(s):
		return "", errors.New(`is not a service; write one such as "s3" or "dynamodb"`)
	case slices.Contains(issuers, s):
		return "", errors.New("would hand credentials to the handler; to act as another role, set http.aws.role")
	case signedAs[s] != "":
		return "", errors.New(`has another name in signatures; write "` + signedAs[s] + `"`)
	}
	return s, nil
}

// ParseRegion is like ParseService, for Regions.
func ParseRegion(s string) (string, error) {
	if !word.MatchString(s) {
		return "", errors.New(`is not a region; write one such as "eu-central-1"`)
	}
	return s, nil
}

// ParseRole is like ParseService, for Role.
func ParseRole(s string) (string, error) {
	if !roleARN.MatchString(s) {
		return "", errors.New(`is not the ARN of a role; write one such as "arn:aws:iam::123456789012:role/reports"`)
	}
	return s, nil
}

// labels has what stands before the region in the names of a service's servers, if that is not just the service.
var labels = map[string][]string{
	"ses":         {"email"},
	"dynamodb":    {"dynamodb", "ddb"},
	"bedrock":     {"bedrock", "bedrock-runtime", "bedrock-agent", "bedrock-agent-runtime"},
	"states":      {"states", "sync-states"},
	"execute-api": {}, // anybody can have a server there
}

// fronts is what AWS itself puts before the name of a service. Anything else may be a customer's server, except for a
// bucket of S3 and an account of DynamoDB.
var fronts = []string{"", ".api", ".runtime", ".data"}

// serves reports whether a server may get signed requests. They contain the host's session token, and AWS's customers
// run many servers below amazonaws.com, so the domain alone is not enough.
func (g *Grant) serves(server egress.Target, service, region string) bool {
	if slices.ContainsFunc(g.Servers, func(t egress.Target) bool { return t.Allows(server) }) {
		return true
	}
	u := server.URL()
	within := func(domain string) bool {
		front, ok := strings.CutSuffix("."+u.Host, "."+domain)
		return ok && (service == "s3" || service == "dynamodb" || slices.Contains(fronts, front))
	}
	if g.Endpoint != nil {
		own := g.Endpoint.URL()
		return u.Scheme == own.Scheme && (u.Host == own.Host || service == "s3" && within(own.Host))
	}
	if u.Scheme != "https" {
		return false
	}
	if u.Host == service+".amazonaws.com" || service == "s3" && within("s3.amazonaws.com") {
		return true
	}
	names, special := labels[service]
	if !special {
		names = []string{service}
	}
	for _, name := range names {
		for _, variant := range []string{".", "-fips.", ".dualstack.", "-fips.dualstack."} {
			at := name + variant + region
			if within(at+".amazonaws.com") || within(at+".api.aws") || within(at+".amazonaws.com.cn") {
				return true
			}
		}
	}
	return false
}
