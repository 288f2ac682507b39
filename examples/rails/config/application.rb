# frozen_string_literal: true

require "rails"
require "action_controller/railtie"
require "active_job/railtie"
require_relative "../lib/insi"

module Shop
  # Takes orders, and bills each in a job.
  class Application < Rails::Application
    config.load_defaults Rails::VERSION::STRING.to_f
    config.api_only = true
    config.cache_classes = config.eager_load = true
    config.force_ssl = true
    config.logger = ActiveSupport::Logger.new($stderr)
    config.log_level = :warn

    config.active_job.queue_adapter = :insi
    config.active_job.queue_name_prefix = "shop"
    config.active_job.queue_name_delimiter = ":"
  end
end
