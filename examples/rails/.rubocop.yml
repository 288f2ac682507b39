AllCops:
  NewCops: enable
  SuggestExtensions: false
  TargetRubyVersion: 3.0

Layout/LineLength:
  Max: 100

# These two follow Rails' own style.
Metrics:
  Enabled: false
Style/StringLiterals:
  EnforcedStyle: double_quotes
