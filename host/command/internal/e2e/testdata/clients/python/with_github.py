import os

from github import Auth, Github

client = Github(auth=Auth.Token("made-up"), base_url=os.environ["API"], seconds_between_requests=0)


def handle(message):
    client.get_repo("shop/" + message.text).complete()
