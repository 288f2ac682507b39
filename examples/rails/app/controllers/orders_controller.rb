# frozen_string_literal: true

# Answers as soon as the order's job is stored.
class OrdersController < ActionController::API
  def create
    BillOrderJob.perform_later(params.require(:order).to_s)
    head :accepted
  end
end
