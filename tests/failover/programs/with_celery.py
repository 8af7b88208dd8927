from celery import Celery
from work import attempt, note, numbers

app = Celery(config_source="manual")


@app.task(name="job")
def job(number):
    note("done", number)


if __name__ == "__main__":
    for number in numbers():
        attempt(job.delay, number)
