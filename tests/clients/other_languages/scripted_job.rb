# frozen_string_literal: true

# Each run takes the next of its steps. shop:ran lists all runs, and shop:acked those that commit.
class ScriptedJob < ActiveJob::Base
  retry_on IOError, attempts: 3, wait: 0
  retry_on KeyError, wait: 1.hour, jitter: 0, queue: :slow
  discard_on RangeError

  def perform(*steps)
    step = steps.fetch(executions - 1, steps.last)
    Insi.call("/append", key: "shop:ran", value: "#{step} ")
    Insi.with_ack("/append", key: "shop:acked", value: "#{step} ")
    raise step.constantize, "broken \xFF#{'é' * 2000}" if step.end_with?("Error")

    sleep 0.1 while step == "wait" && !File.exist?("continue")
    BillOrderJob.perform_later("next") if step == "push"
    lose_database if step == "outage" && !File.exist?("continue")
  end

  def lose_database
    File.delete("shop.sqlite")
    Dir.mkdir("shop.sqlite")
    ActiveRecord::Base.connection_pool.disconnect!
    ActiveRecord::Base.connection.execute("SELECT 1")
  end
end
