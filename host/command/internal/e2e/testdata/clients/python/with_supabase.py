import os

from supabase import create_client

client = create_client(os.environ["API"], "made.up.key")


def handle(message):
    client.table("list").insert({"name": message.text}).execute()
