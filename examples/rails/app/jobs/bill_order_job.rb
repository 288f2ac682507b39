# frozen_string_literal: true

# Records an order and announces it, exactly once.
class BillOrderJob < ActiveJob::Base
  def perform(order)
    Insi.with_ack("/append", key: "shop:billed", value: "#{order} ")
    Insi.with_ack("/events", topic: "shop:billed", data: order)
  end
end
