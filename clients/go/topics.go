package insi

import (
	"regexp"
	"slices"
	"strings"
)

const maxWarnedTopics = 100

// foreignPattern finds the wildcards of NATS, RabbitMQ, MQTT and Redis, and a list in one string.
var foreignPattern = regexp.MustCompile(`\*.|[,?]|(^|[./:])[>#+]($|[./:])`)

// checkPattern warns once of a topic that would match nothing.
func (c *Client) checkPattern(topic string) {
	if !foreignPattern.MatchString(topic) || c.warnedCount.Load() >= maxWarnedTopics {
		return
	}
	if _, isKnown := c.warnedTopics.LoadOrStore(topic, nil); !isKnown {
		c.warnedCount.Add(1)
		c.warn("a topic is taken literally: the only wildcard is a * at the end", "topic", topic)
	}
}

// checkReplacement warns of the old topics that the queue's own do not cover.
func (q *Queue) checkReplacement(old []string) {
	lost := slices.DeleteFunc(old, func(topic string) bool {
		return slices.ContainsFunc(*q.settings.topics, func(given string) bool {
			prefix, isPrefix := strings.CutSuffix(given, "*")
			return given == topic || isPrefix && strings.HasPrefix(topic, prefix)
		})
	})
	if len(lost) > 0 {
		q.client.warn("a queue loses the topics that this program does not name", "queue", q.name, "topics", lost)
	}
}
