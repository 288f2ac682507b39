import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

/** Uses the client of openapi-generator, and prints what it gets. */
public class Main {
    public static void main(String[] arguments) throws ApiException {
        var client = Connection.open(System.getenv("INSI_URL"), System.getenv("INSI_API_KEY"));
        runJob(new QueuesApi(client));
        transact(client);
        readMissingKeys(new ValuesApi(client));
        System.exit(0); // the threads of OkHttp would linger
    }

    static void runJob(QueuesApi queues) throws ApiException {
        queues.createQueue(new QueueCreateRequest().key("jobs").lease(600.0), null, null, null);
        queues.pushItem(new PushRequest().key("jobs").value("one"), null, null, null);
        queues.moveJobs(new MoveRequest().key("mailer").to("jobs"), null, null, null);
        var job = queues.popItems(new PopRequest().key("jobs"), null, null, null);
        queues.ackItems(new AckRequest().key("jobs").id(job.getId()), null, null, null);
        var leased = queues.getQueueLength("jobs", null).getLeased();
        System.out.println(job.getValue() + " " + leased);
        queues.createQueue(new QueueCreateRequest().key("mailer").paused(true), null, null, null);
    }

    static void transact(ApiClient client) throws ApiException {
        var wanted = new LockAcquireRequest().key("lock");
        var fence = new LocksApi(client).acquireLock(wanted, null, null, null).getFence();
        var five = new WholeNumber(5L);
        var calls =
            List.of(
                new Call(new CheckCall().call("/check").lock("lock").fence(fence)),
                new Call(new SetCall().call("/set").key("b").value("two")),
                new Call(new GetCall().call("/get").key("b")),
                new Call(new CounterAddCall().call("/atomic/add").key("n").delta(five)),
                new Call(new CounterGetCall().call("/atomic/get").key("n")),
                new Call(new PushCall().call("/queue/push").key("jobs").value("three")),
                new Call(new PopCall().call("/queue/pop").key("jobs")),
                new Call(new GetCall().call("/get").key("missing")));
        var request = new TransactionRequest()._do(calls);
        var results = new TransactionsApi(client).transact(request, null, null, null).getResults();
        var count = (Number) results.get(4).getValue();
        System.out.println(results.get(2).getData() + " " + count.longValue());
        var job = results.get(6);
        System.out.println(job.getValue() + " " + job.getAttempt());
        assert results.get(7) == null;
    }

    static void readMissingKeys(ValuesApi values) throws ApiException {
        var keys = new BatchGetRequest().keys(List.of("b", "missing"));
        var found = values.getValues(keys, null).getData();
        assert found.get(0).getData().equals("two") && found.get(1) == null;
        try {
            values.getValue("missing", null, null, null, null);
        } catch (ApiException refusal) {
            System.out.println(refusal.getCode());
        }
    }
}
