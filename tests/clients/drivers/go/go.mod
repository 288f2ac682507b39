module test/driver

go 1.25

require insi.internal/insi v0.9.0

require github.com/netresearch/go-cron v0.15.1

replace insi.internal/insi => ../../../../clients/go
