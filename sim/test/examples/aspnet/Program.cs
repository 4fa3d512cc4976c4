// A counter that appends each addition to a file. With SYNC=no it responds before that is durable.
var syncs = Environment.GetEnvironmentVariable("SYNC") != "no";
var log = new FileStream("/data/additions", FileMode.OpenOrCreate);
// A process that was killed may have left an addition that is not synced.
log.Flush(flushToDisk: true);
long sum = 0;
for (int amount; (amount = log.ReadByte()) >= 0;)
{
    sum += amount;
}

var app = WebApplication.Create(args);
app.MapGet("/", () => Interlocked.Read(ref sum));
app.MapPost("/", (byte amount) =>
{
    lock (log)
    {
        log.WriteByte(amount);
        log.Flush(flushToDisk: syncs);
        return Interlocked.Add(ref sum, amount);
    }
});
app.Run();
