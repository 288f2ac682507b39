package insi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// A Restriction narrows a token or an API key. One that has come out empty, for example after a
// lookup that found nothing, makes the call return [ErrBadRequest].
type Restriction struct {
	name    string // of the function that made it
	field   string
	value   any
	isEmpty bool
	isLimit bool // the field belongs in "limits"
}

// OnlyRights allows some of "read", "write", "publish" and "subscribe".
func OnlyRights(rights ...string) Restriction {
	return Restriction{name: "OnlyRights", field: "rights", value: slices.Clone(rights), isEmpty: len(rights) == 0}
}

// OnlyPrefix allows the keys and topics that begin with prefix. It takes away no right.
func OnlyPrefix(prefix string) Restriction {
	return Restriction{name: "OnlyPrefix", field: "prefix", value: prefix, isEmpty: prefix == ""}
}

// OnlyTopics lets a token only subscribe, and only to these topics, or prefixes followed by "*".
func OnlyTopics(topics ...string) Restriction {
	return Restriction{name: "OnlyTopics", field: "topics", value: slices.Clone(topics), isEmpty: len(topics) == 0}
}

// AllOfKey gives a token the rights and the prefix of the API key, unless you name others.
func AllOfKey() Restriction { return Restriction{name: "AllOfKey", field: "all", value: true} }

// Subject names the visitor of a token in audit lines. All tokens of a subject share their limits.
func Subject(subject string) Restriction {
	return Restriction{name: "Subject", field: "subject", value: subject, isEmpty: subject == ""}
}

// LimitSubscribers bounds the streams that the visitor of a token may have at one node.
func LimitSubscribers(most int) Restriction {
	return Restriction{name: "LimitSubscribers", field: "subscribers", value: most, isEmpty: most < 1, isLimit: true}
}

// LimitRequestsPerSecond bounds the calls that the visitor of a token may make at one node.
func LimitRequestsPerSecond(most int) Restriction {
	return Restriction{name: "LimitRequestsPerSecond", field: "requests_per_second", value: most, isEmpty: most < 1, isLimit: true}
}

// ExpiresIn makes the cluster revoke an API key after this time.
func ExpiresIn(lifetime time.Duration) Restriction {
	return Restriction{name: "ExpiresIn", field: "expires_in", value: lifetime, isEmpty: lifetime <= 0}
}

// restrict adds restrictions to a body, if the call takes their fields.
func restrict(body fields, restrictions []Restriction, taken ...string) error {
	limits := fields{}
	for _, r := range restrictions {
		target := body
		if r.isLimit {
			target, body["limits"] = limits, limits
		}
		switch {
		case r.name == "":
			return fmt.Errorf("%w: a Restriction is its zero value", ErrBadRequest)
		case !slices.Contains(taken, r.field):
			return fmt.Errorf("%w: this call does not take %s", ErrBadRequest, r.name)
		case r.isEmpty:
			return fmt.Errorf("%w: %s is empty, or not positive", ErrBadRequest, r.name)
		case target[r.field] != nil:
			return fmt.Errorf("%w: %s is given twice", ErrBadRequest, r.name)
		}
		target[r.field] = r.value
	}
	return nil
}

// SignToken signs a token that is narrower than the client's API key, and lasts from a second to a
// day. The cluster stores nothing. It needs [OnlyRights] and [OnlyPrefix], or else [OnlyTopics] or
// [AllOfKey]. It also takes [Subject], [LimitSubscribers] and [LimitRequestsPerSecond].
func (c *Client) SignToken(ctx context.Context, expiresIn time.Duration, restrictions ...Restriction) (token Token, err error) {
	body := fields{"expires_in": expiresIn}
	if err := restrict(body, restrictions, "rights", "prefix", "topics", "all", "subject", "subscribers", "requests_per_second"); err != nil {
		return token, err
	}
	data, err := body.encode()
	if err == nil {
		_, err = c.do(ctx, &request{method: http.MethodPost, path: "/token", body: data}, &token)
	}
	return token, err
}
