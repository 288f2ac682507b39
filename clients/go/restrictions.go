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
	if body["rights"] == nil && body["prefix"] == nil && body["topics"] == nil {
		return fmt.Errorf("%w: this call needs OnlyRights, OnlyPrefix or, for a token, OnlyTopics", ErrBadRequest)
	}
	return nil
}

// SignToken signs a token that is narrower than the client's API key, and lasts from a second to a
// day. The cluster stores nothing. It needs [OnlyRights], [OnlyPrefix] or [OnlyTopics], and also
// takes [Subject], [LimitSubscribers] and [LimitRequestsPerSecond].
func (c *Client) SignToken(ctx context.Context, expiresIn time.Duration, restrictions ...Restriction) (Token, error) {
	body := fields{"expires_in": expiresIn}
	if err := restrict(body, restrictions, "rights", "prefix", "topics", "subject", "subscribers", "requests_per_second"); err != nil {
		return Token{}, err
	}
	return c.signToken(ctx, body)
}

func (c *Client) signToken(ctx context.Context, body fields) (token Token, err error) {
	needed := requirement{level7, "a short-lived token"}
	if body["subject"] != nil || body["limits"] != nil {
		needed = requirement{level8, "a token with a subject or limits"}
	}
	data, err := body.encode()
	if err == nil {
		err = needed.await(ctx, c)
	}
	if err == nil {
		_, err = c.do(ctx, &request{method: http.MethodPost, path: "/token", body: data, isStrict: true}, &token)
	}
	return token, err
}

// AddKey creates another API key for a scope, which its id or that of one of its keys names. It
// needs [OnlyRights] or [OnlyPrefix], and also takes [ExpiresIn].
func (a Admin) AddKey(ctx context.Context, name, scope string, restrictions ...Restriction) (key APIKey, err error) {
	body := fields{"key_name": name, "scope": scope}
	if err = restrict(body, restrictions, "rights", "prefix", "expires_in"); err == nil {
		err = a.client.post(ctx, "/admin/api/create", body, &key)
	}
	return key, err
}
